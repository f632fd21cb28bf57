package exec

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/database/dump"
)

// OfDatabase reports whether a session of this kind uses a database's client programs.
func (k Kind) OfDatabase() bool {
	return k == DatabaseShell || k == DatabaseDump || k == DatabaseImport || k == DatabaseInspect
}

// SelectDatabase is like Select for a service that runs a database. Without a service name, it chooses the project's only database.
// Of a replicated database, it chooses the primary.
func SelectDatabase(s *fsm.State, kind Kind, t api.ExecTarget) (Request, error) {
	if kind == DatabaseInspect {
		return selectInspection(s, t.Project, t.Service)
	}
	if p := s.Project(t.Project); p != nil && (t.Deployment == "" || t.Service == "") {
		db, err := s.Database(p, t.Service)
		if err != nil {
			return Request{}, err
		}
		t.Service = db.Service
	}
	r, err := Select(s, kind, t)
	if err != nil {
		return r, err
	}
	switch w, group := r.Workload, s.GroupOf(r.Workload); {
	case w.DatabaseEngine() == "":
		return r, errs.New(errs.NotFound, "service %s is not a database", t.Service).WithField("service").WithHint("list the databases: kontiki db list %s", t.Project)
	case group != nil && group.Routed() == nil:
		return r, errs.New(errs.Conflict, "the database has no primary").WithHint("check its members: kontiki db members %s %s", t.Project, w.Service)
	case group == nil && kind != DatabaseShell && (len(w.Instances) > 1 || len(s.ServiceWorkloads(s.Owner(w), w.Service)) > 1):
		return r, errs.New(errs.Conflict, "the database has several replicas, each with its own data").WithHint("use kontiki exec with --replica")
	}
	return r, nil
}

func (x *session) database(ctx context.Context, start api.ExecMessage) (int, error) {
	server, err := dump.ServerOf(ctx, x.Workload, x.cfg.Engine, x.conn.Writer(api.ExecStderr), x.cfg.Env)
	if err != nil {
		return 0, err
	}
	server.Database = start.Database.Database
	if err := server.Check(); err != nil {
		return 0, err
	}
	switch x.Kind {
	case DatabaseShell:
		return x.command(ctx, server.Shell(start.Command))
	case DatabaseDump:
		if err := x.started(); err != nil {
			return 0, err
		}
		err = x.sendDump(ctx, server)
	default:
		err = x.importDump(ctx, server, start.Database)
	}
	return 0, withInterruptionHint(err, x.cfg.State(), x.Workload)
}

// withInterruptionHint names an operation that may have stopped the database, because its client then reports only a lost connection.
func withInterruptionHint(err error, s *fsm.State, w *fsm.Deployment) error {
	p := s.Project(w.Project)
	if err == nil || p == nil || errs.From(err).Field != "" {
		return err
	}
	var operation string
	switch now := s.Deployment(w.ID); {
	case p.Restore.Moving() && (p.Restore.Phase == fsm.RestoreStopping || p.Restore.Phase == fsm.RestoreWriting):
		operation = "a volume move"
	case now == nil || !now.Live() || slices.ContainsFunc(slices.Collect(s.WorkloadsOf(p.Name)), func(next *fsm.Deployment) bool {
		return next.Status == fsm.StatusRunning && next.Phase.Order() > fsm.PhaseBuilding.Order() && s.Excludes(next, now)
	}):
		operation = "a deployment, restore or stop"
	default:
		return err
	}
	e := *errs.From(err)
	return e.WithHint("%s", strings.TrimSuffix(operation+" may have interrupted the database, so check kontiki status "+p.Name+"; "+e.Hint, "; "))
}

// dumpStall limits how long a dump waits for its client. A migration waits for the dump's locks, and the application's queries for the migration.
const dumpStall = 10 * time.Minute

func (x *session) sendDump(ctx context.Context, server dump.Server) error {
	r, w := io.Pipe() // a write to the connection cannot be interrupted
	sent := make(chan error, 1)
	x.wg.Go(func() {
		_, err := io.Copy(x.conn.Writer(api.ExecStdout), r)
		_ = r.CloseWithError(err) // never fails
		sent <- err
	})
	stalled := func() {
		_ = r.CloseWithError(errs.New(errs.Timeout, "the dump was canceled, because its output was not read for %d minutes", dumpStall/time.Minute).
			WithHint("write it to a file with -o"))
	}
	err := server.Dump(ctx, iofunc.Writer(func(b []byte) (int, error) {
		defer time.AfterFunc(dumpStall, stalled).Stop()
		return w.Write(b)
	}))
	if _ = w.Close(); err != nil {
		return err
	}
	return <-sent
}

func (x *session) importDump(ctx context.Context, server dump.Server, o api.DatabaseOptions) error {
	w := x.Workload
	if _, running := x.imports.LoadOrStore(w.ID, true); running {
		return errs.New(errs.Conflict, "another import into this database is running").WithHint("wait until it has finished")
	}
	defer x.imports.Delete(w.ID)
	if err := checkNoRestore(x.cfg.State(), w); err != nil {
		return err
	}
	var snapshot uint64
	protect := func(context.Context) error { return nil }
	preview := w.Preview || fsm.IsPreviewName(w.Project)
	if !o.NoSnapshot && !preview {
		server.CheckProtect = func(directory string) error {
			_, err := snapshotRequest(x.cfg.State(), w)
			return snapshotError(cmp.Or(err, checkInVolume(w.Spec.Container, directory)))
		}
		protect = func(ctx context.Context) error {
			request, err := snapshotRequest(x.cfg.State(), w)
			if err == nil {
				snapshot, err = x.cfg.Snapshot(ctx, w, request)
			}
			if err == nil {
				fmt.Fprintf(server.Log, "%s%d. To restore it: %s\n", api.ImportSnapshotNotice, snapshot, restoreCommand(w, snapshot))
			}
			return snapshotError(err)
		}
	}
	server.LockSwitch = func(ctx context.Context) (func(), error) {
		if err := checkNoRestore(x.cfg.State(), w); err != nil {
			return nil, err
		}
		return x.cfg.Switches.Exclusive(ctx, w.Project, nil)
	}
	server.LowDisk = func(ctx context.Context) string {
		if g := x.cfg.State().GroupOf(w); g != nil {
			return x.cfg.LowDisk(ctx, g)
		}
		return ""
	}
	migrated, began := migrations(x.cfg.State(), w.Project), time.Now()
	result, err := server.Import(ctx, o.Replace, func() (io.Reader, error) { return &input{session: x, ctx: ctx}, x.started() }, protect)
	if err != nil {
		return withRestoreHint(err, w, snapshot)
	}
	s := x.cfg.State()
	for number, done := range migrations(s, w.Project) {
		if done > migrated[number] && !w.Preview {
			fmt.Fprintf(server.Log, "warning: deployment #%d ran a migration during the import, which may have replaced its changes; run the migration again, for example with kontiki run\n", number)
		}
	}
	// Without a synchronous standby, a failover would return to the replaced data until a snapshot has a copy.
	onStandby := s.GroupOf(w) != nil && s.GroupOf(w).Phase != fsm.GroupUnprotected
	switch p := s.Project(w.Project); {
	case p == nil || preview || onStandby || len(writableVolumes(w)) == 0:
	case !o.NoSnapshot && s.SnapshotPolicy(p).Enabled():
		if err := x.replicateImport(ctx, server.Log, time.Minute+time.Since(began)); err != nil {
			return err
		}
	case slices.ContainsFunc(s.VolumeSnapshots(p.Name), (*fsm.VolumeSnapshot).Replicated):
		fmt.Fprintf(server.Log, "warning: a failover could undo the import until the next snapshot; to create one now, run kontiki volume snapshot %s\n", p.Name)
	}
	if result.Snapshot = snapshot; snapshot != 0 {
		result.Volumes = writableVolumes(w)
	}
	return json.NewEncoder(x.conn.Writer(api.ExecStdout)).Encode(result)
}

// replicateImport waits until the imported data has a copy. It only warns if there is none after the timeout, unless the data may be lost.
func (x *session) replicateImport(ctx context.Context, log io.Writer, timeout time.Duration) error {
	fmt.Fprintln(log, "Switched to the imported data; creating a snapshot of it")
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := x.cfg.Replicate(ctx, x.Workload.Project, writableVolumes(x.Workload))
	if errs.CodeOf(err) != errs.Conflict {
		return err
	}
	x.cfg.Logger.Warn("the data of a database import has no copy yet", "project", x.Workload.Project, "error", err)
	fmt.Fprintf(log, "warning: a failover could undo the import, because its data has no copy yet: %s; check with kontiki volume snapshots %s\n", errs.From(err).Message, x.Workload.Project)
	return nil
}

// checkNoRestore refuses an import that a restore in progress would replace.
func checkNoRestore(s *fsm.State, w *fsm.Deployment) error {
	if p := s.Project(w.Project); p != nil && p.Restore.Replaces(w) {
		return errs.New(errs.Conflict, "the database is being restored from %s, which would replace the imported data", p.Restore.Origin()).
			WithHint("import again after the restore; see its progress with: kontiki volume snapshots %s", p.Name)
	}
	return nil
}

// migrations counts the release commands and one-shot services that each of a project's deployments has run, by its number.
func migrations(s *fsm.State, project string) map[uint64]int {
	done := map[uint64]int{}
	for w := range s.WorkloadsOf(project) {
		if !w.Preview {
			done[w.Number] += int(w.Tasks.Done)
		}
	}
	return done
}

// snapshotRequest returns the command for a snapshot on the workload's node, or why it would be refused. It skips the project's hook,
// whose snapshot could omit the workload's volumes. It allows the longest pause, because a failure discards the loaded data.
func snapshotRequest(s *fsm.State, w *fsm.Deployment) (fsm.SnapshotCreate, error) {
	if len(w.Spec.Container.Volumes) == 0 {
		return fsm.SnapshotCreate{}, errs.New(errs.Conflict, "the service has no volume")
	}
	request := fsm.SnapshotCreate{Project: w.Project, MaxPause: fsm.MaxSnapshotPause, NoHook: true, Volume: w.Spec.Container.Volumes[0].Name}
	_, err := request.Nodes(s)
	return request, err
}

// checkInVolume returns an error unless the innermost mount that contains the directory is a volume, which a snapshot includes.
func checkInVolume(c fsm.Container, directory string) error {
	for dir := path.Clean("/" + directory); dir != "/"; dir = path.Dir(dir) {
		if slices.ContainsFunc(c.Volumes, func(v fsm.Volume) bool { return v.Path == dir }) {
			return nil
		}
		if slices.Contains(c.Runtime.Tmpfs, dir) || slices.ContainsFunc(c.Options().Mounts, func(m fsm.Mount) bool { return m.Target == dir }) {
			break
		}
	}
	return errs.New(errs.Conflict, "the data directory %s is not in a volume that Kontiki manages", errs.Clip(directory))
}

func writableVolumes(w *fsm.Deployment) (names []string) {
	for _, v := range w.Spec.Container.Volumes {
		if !v.ReadOnly {
			names = append(names, v.Name)
		}
	}
	return names
}

func snapshotError(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(errs.Conflict, "failed to take a snapshot of the current data: %w", err).
		WithHint("%s; or import without a snapshot: --no-snapshot", cmp.Or(errs.From(err).Hint, "fix the cause"))
}

// withRestoreHint adds to an import's error how to restore its snapshot, if it took one.
func withRestoreHint(err error, w *fsm.Deployment, snapshot uint64) error {
	if snapshot == 0 {
		return err
	}
	e := *errs.From(err)
	return e.WithHint("%s", strings.TrimPrefix(e.Hint+"; if data is missing, restore it: "+restoreCommand(w, snapshot), "; "))
}

// restoreCommand returns the command line that restores the workload's volumes from a snapshot.
func restoreCommand(w *fsm.Deployment, snapshot uint64) string {
	var commands []string
	for _, name := range writableVolumes(w) {
		commands = append(commands, fmt.Sprintf("kontiki volume restore %s --snapshot %d --volume %s", w.Project, snapshot, name))
	}
	return strings.Join(commands, " && ")
}
