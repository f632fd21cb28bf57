package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/spool"
)

const (
	// A database that lacks a usable base gets a snapshot at most once per orderInterval. If a gap follows the last one's base,
	// it gets one more after gapInterval.
	orderInterval = 10 * time.Minute
	gapInterval   = 2 * time.Minute
	flushTimeout  = 20 * time.Second
	// stopFlushTimeout is the flushTimeout of a database that is being stopped.
	stopFlushTimeout = 5 * time.Second
)

var errDamagedInSpool = errors.New("the file in the spool is damaged")

// server is the last status of a database on a node.
type server struct {
	Workload string `json:"workload"`
	archiver.Status
}

// isSource reports whether a primary of the project runs on this node.
func (p *project) isSource() bool {
	p.state.Lock()
	defer p.state.Unlock()
	for _, x := range p.servers {
		if x.Primary {
			return true
		}
	}
	return false
}

// wanted reports whether a workload's WAL can ever be replayed, which requires a snapshot.
func wanted(s *fsm.State, p *fsm.Project, w *fsm.Deployment) bool {
	return !w.Preview && (s.SnapshotPolicy(p).Enabled() || len(basesOf(s, p.Name, (*fsm.VolumeSnapshot).MayBeReadable)) > 0 || creating(s, p))
}

// creating reports whether a snapshot of the project is pending. It may need WAL that no other does.
func creating(s *fsm.State, p *fsm.Project) bool {
	return slices.ContainsFunc(s.VolumeSnapshots(p.Name), func(v *fsm.VolumeSnapshot) bool { return v.Status == fsm.SnapshotPending })
}

// drain moves the files in a workload's spool to this node. A database that is down is not an error: it has its own alerts.
func (a *Archive) drain(ctx context.Context, own *project, w *fsm.Deployment) error {
	client, status, _, err := a.Server(ctx, w)
	files := status.Files
	own.state.Lock()
	if status.Files = nil; err == nil {
		own.servers[w.ID] = server{w.ID, status}
	} else if old, found := own.servers[w.ID]; found { // what it has written must still be sent
		own.servers[w.ID] = server{w.ID, archiver.Status{Primary: old.Primary, Gap: old.Gap}}
	}
	own.state.Unlock()
	s := a.Replica.State() // after the status, so that it has each snapshot that these files continue
	p := s.Project(w.Project)
	if p == nil || err != nil && !a.healthy(s.Deployment(w.ID)) {
		return nil
	} else if err != nil {
		return fmt.Errorf("failed to collect WAL on node %s: %w", a.Node, err)
	}
	if s.GroupOf(w) == nil { // after a failover, members can have different versions of the former timeline's last segment
		if err := own.noteRewrites(files); err != nil {
			return fmt.Errorf("failed to list the WAL on node %s: %w", a.Node, err)
		}
	}
	for _, f := range files {
		if wanted(s, p, w) {
			err = a.collectFile(ctx, own, client, p.Name, f)
		}
		if errors.Is(err, errDamagedInSpool) {
			if err = nil; p.ArchiveProblem(a.Node).Gap == "" {
				continue // until the state has the gap, only this file would show it after a restart
			}
		}
		if err == nil {
			err = client.Remove(ctx, f)
		}
		if err != nil {
			return fmt.Errorf("failed to store WAL on node %s: %w", a.Node, err)
		}
	}
	if status.Error != "" && wanted(s, p, w) {
		return fmt.Errorf("failed to archive the WAL on node %s: %s", a.Node, status.Error)
	}
	if status.Primary && !w.Preview && !w.Stopped {
		return a.ensureBase(ctx, own, p, status.Archive, len(files) > 0)
	}
	return nil
}

// Server returns the client and the status of a workload's database on this node, and the workload whose container runs it. That is
// another one during an update, and during the revert of a replicated database.
func (a *Archive) Server(ctx context.Context, w *fsm.Deployment) (client archiver.Client, status archiver.Status, in *fsm.Deployment, err error) {
	s := a.Replica.State()
	for _, in := range slices.Compact([]*fsm.Deployment{w, cmp.Or(s.MemberWorkload(w, a.Node), w)}) {
		if client, status, err = a.connect(ctx, in); err == nil {
			return client, status, in, nil
		}
	}
	for _, next := range a.successors(s, w) {
		// Other data, such as that of another major version, has another archive. If the deployment failed, a failover would choose its base.
		client, status, err := a.connect(ctx, next)
		continues := func(b Base) bool { return b.Archive == status.Archive && s.SameDatabase(w, b.Service, b.Volume) }
		if err == nil && slices.ContainsFunc(basesOf(s, w.Project, (*fsm.VolumeSnapshot).MayBeReadable), continues) {
			return client, status, next, nil
		}
	}
	return client, status, w, err
}

func (a *Archive) connect(ctx context.Context, w *fsm.Deployment) (client archiver.Client, status archiver.Status, err error) {
	if client, err = a.Connect(ctx, w); err == nil {
		status, err = client.Status(ctx)
	}
	return client, status, err
}

// successors returns the supervised workloads that a deployment in progress has started on this node with a volume of the active workload w.
func (a *Archive) successors(s *fsm.State, w *fsm.Deployment) []*fsm.Deployment {
	p := s.Project(w.Project)
	if p == nil || w.Status != fsm.StatusActive {
		return nil
	}
	return slices.DeleteFunc(s.WorkloadsOn(p, a.Node), func(next *fsm.Deployment) bool {
		return next.Status != fsm.StatusRunning || !next.Supervised() || !next.Spec.SharesVolume(w.Spec)
	})
}

// healthy reports whether a workload's replica on this node is healthy. w may be nil.
func (a *Archive) healthy(w *fsm.Deployment) bool {
	return w != nil && slices.ContainsFunc(w.Instances, func(i fsm.Instance) bool { return i.Node == a.Node && i.Status == fsm.HealthHealthy })
}

// collectFile stores a file of a spool on this node. For a damaged one, it records a gap instead and returns errDamagedInSpool: once
// sealed, that file would be taken for an intact copy everywhere.
func (a *Archive) collectFile(ctx context.Context, own *project, client archiver.Client, project string, f spool.File) error {
	key, err := a.Key(ctx, project)
	if err != nil {
		return err
	}
	content, err := client.Read(ctx, f)
	if err != nil {
		return err
	}
	if err := spool.Verify(content); err != nil {
		a.Logger.Warn("dropping a damaged WAL file", "project", project, "file", f.String(), "error", err)
		own.state.Lock()
		defer own.state.Unlock()
		own.gap = spool.Gap{Time: time.Now(), Reason: fmt.Sprintf("WAL file %s is damaged: %v", f.PostgresName(), err)}
		return errDamagedInSpool
	}
	if err := own.put(f, key.Seal(f.String(), content)); err != nil {
		return err
	}
	return fault.Point("wal.store.after")
}

// baseCheck is the state that ensureBase stores for each archive.
type baseCheck struct {
	requested uint64 // the last snapshot that it has requested
	early     bool   // whether that request came before the end of orderInterval
	grown     bool   // whether the archive has grown since its bases were checked
}

// ensureBase requests a snapshot unless the newest can be rolled forward to the end of an archive. That is not so for a new or restored
// database, or after a gap. It also requests one before a size limit, here or on the other nodes, evicts WAL that the newest base needs, and once after a snapshot without a
// base, such as that of a stopped database, because a failover of several volumes starts from the newest snapshot.
func (a *Archive) ensureBase(ctx context.Context, own *project, p *fsm.Project, archive string, grown bool) error {
	s := a.Replica.State()
	own.state.Lock()
	last, seen := own.ordered[archive]
	check := own.checks[archive]
	check.grown = check.grown || grown
	own.checks[archive] = check
	own.state.Unlock()
	requested := check.requested
	if s.SnapshotPolicy(p).Enabled() && (requested > 0 && a.lacksBase(s.VolumeSnapshots(p.Name), requested, archive) || a.hookOmits(s, p, archive)) {
		// Another request would only repeat the dump or the pause. The schedule retries.
		return errs.New(errs.Conflict, "the database's snapshots cannot be rolled forward: remove any snapshot hook or tablespace, or see the log of node %s", a.Node)
	}
	// A recovery or a clone can take hours, and gives the live database no base.
	pending := slices.ContainsFunc(s.VolumeSnapshots(p.Name), func(v *fsm.VolumeSnapshot) bool { return v.Status == fsm.SnapshotPending && v.Recovered == nil })
	if seen && !check.grown || !s.SnapshotPolicy(p).Enabled() || pending || s.RestoreBlocksNode(p, a.Node) || len(s.SnapshotVolumes(p, a.Node)) == 0 {
		return nil
	}
	if v := s.VolumeSnapshot(p.Name, p.LastSnapshot); v != nil && v.Node == a.Node && v.PauseExceeded && v.Trigger == fsm.SnapshotSchedule {
		return nil // another attempt would freeze the application again; the schedule retries with a backoff
	}
	bases := basesOf(s, p.Name, s.HasCopy)
	displaced := slices.ContainsFunc(bases, func(b Base) bool {
		if b.Archive != archive {
			return false
		}
		newest := s.LatestSnapshot(p.Name, b.Volume, a.Node)
		return newest != nil && newest.Number >= requested && !newest.HasBase(b.Volume) // if the request fails, the schedule retries
	})
	if !displaced && time.Since(last) < gapInterval {
		return nil
	}
	files, _, err := own.list()
	if err != nil {
		return err
	}
	usable := func(r reach) bool {
		return !r.broken && !own.overReserve(r.segments, own.copyLimit())
	}
	all := newestOf(archive, reaches(bases, files))
	intact := func(r reach) bool { return !r.broken }
	succeeded := slices.ContainsFunc(bases, func(b Base) bool { return b.Archive == archive && b.Snapshot >= requested })
	if displaced || !slices.ContainsFunc(all, usable) {
		early := !displaced && time.Since(last) < orderInterval
		if early && (check.early || !succeeded || slices.ContainsFunc(all, intact)) {
			return nil
		}
		if a.commit(ctx, fsm.SnapshotOrder{Project: p.Name, Node: a.Node}) != nil {
			return nil // the cluster has no leader, or a restore has just begun; the next pass retries
		}
		last, check.requested, check.early = time.Now(), p.LastSnapshot+1, early
	}
	own.state.Lock()
	defer own.state.Unlock()
	check.grown = false
	own.ordered[archive], own.checks[archive] = last, check
	return nil
}

// newestOf returns the reach of an archive's newest base, if it has one. A failover starts from that base, even if a forced promotion has
// abandoned it and an earlier one can be rolled forward.
func newestOf(archive string, all []reach) []reach {
	all = slices.DeleteFunc(all, func(r reach) bool { return r.Archive != archive })
	slices.SortStableFunc(all, func(a, b reach) int { return cmp.Compare(a.Snapshot, b.Snapshot) })
	return all[max(0, len(all)-1):]
}

// lacksBase reports whether this node has completed snapshots from the number since on, and none has a base of the archive.
func (a *Archive) lacksBase(snapshots []*fsm.VolumeSnapshot, since uint64, archive string) (lacks bool) {
	for _, v := range snapshots {
		if v.Number >= since && v.Node == a.Node && v.Status == fsm.SnapshotComplete && v.Recovered == nil {
			if slices.ContainsFunc(v.Bases, func(b fsm.DatabaseBase) bool { return b.Archive == archive }) {
				return false
			}
			lacks = true
		}
	}
	return lacks
}

// hookOmits reports whether the project's hook has replaced the volume of an archive in the last scheduled snapshot on this node. Its
// base then never advances.
func (a *Archive) hookOmits(s *fsm.State, p *fsm.Project, archive string) bool {
	hook := s.SnapshotPolicy(p).Hook
	if hook == nil {
		return false
	}
	for _, v := range slices.Backward(s.VolumeSnapshots(p.Name)) {
		if v.Node == a.Node && v.Status == fsm.SnapshotComplete && v.Trigger == fsm.SnapshotSchedule {
			return v.Hook != nil && v.Hook.Volume == hook.Volume && slices.ContainsFunc(basesOf(s, p.Name, s.HasCopy), func(b Base) bool { return b.Archive == archive && slices.Contains(v.Omitted, b.Volume) })
		}
	}
	return false
}

// BeforeStop archives the latest commits of a stopped service, whose container is about to be removed. They would otherwise stay in its
// spool until it runs again. A failure must not delay the stop for long.
func (a *Archive) BeforeStop(ctx context.Context, w *fsm.Deployment) {
	ctx, cancel := context.WithTimeout(ctx, stopFlushTimeout)
	defer cancel()
	s := a.Replica.State()
	if p := s.Project(w.Project); p == nil || !wanted(s, p, w) || !w.Serves(a.Node) || s.GroupOf(w) != nil && s.GroupOf(w).PrimaryNode() != a.Node {
		return
	}
	own := a.project(dirName(s.Project(w.Project)))
	defer func() { own.stoppedAt.Store(own.changes()) }()
	if err := a.flushHere(ctx, w.ID); err != nil {
		a.Logger.Warn("cannot archive the latest WAL before a database stops", "project", w.Project, "service", w.Service, "error", err)
	}
}

// flushHere makes a primary on this node complete its current segment, and waits until the node has that segment.
func (a *Archive) flushHere(ctx context.Context, workload string) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	s := a.Replica.State()
	w := s.Deployment(workload)
	if w == nil || s.Project(w.Project) == nil || a.Connect == nil {
		return errs.New(errs.NotFound, "the database does not run on node %s", a.Node)
	}
	client, _, _, err := a.Server(ctx, w)
	if err != nil {
		return err
	}
	end, err := client.Flush(ctx)
	for own := a.project(dirName(s.Project(w.Project))); err == nil; {
		var files []spool.File
		if files, _, err = own.list(); err == nil && !slices.ContainsFunc(files, end.Within) {
			if err = backoff.For(ctx, pollInterval/10); err == nil && w.Stopped {
				_ = a.drain(ctx, own, w) // Run no longer collects its WAL; a failure is retried until ctx is done
			}
		} else {
			break
		}
	}
	return err
}
