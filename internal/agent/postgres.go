package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
	"kontiki/internal/database/failover"
	"kontiki/internal/secret"
)

// switchoverWait is how long a node waits for a switchover or failover before it replaces its member's container anyway.
const switchoverWait = time.Minute

// awaitState returns when done is true for the committed state, or with an error when ctx is done.
func (a *Agent) awaitState(ctx context.Context, done func(*fsm.State) bool) error {
	for range loop.Changes(ctx, a.cfg.Replica.Changed) {
		if done(a.cfg.Replica.State()) {
			return nil
		}
	}
	return ctx.Err()
}

// awaitTurn runs before a deployment starts supervised PostgreSQL. It checks the image, and waits until this node may replace its
// member's container: after the standbys before it, once it is no longer the primary, and once the other standby is ready.
func (a *Agent) awaitTurn(ctx context.Context, d *fsm.Deployment, env map[string]string, log *stepLog) error {
	if !d.Supervised() || d.Status != fsm.StatusRunning || d.Phase != fsm.PhaseCopyingFiles || a.cfg.Apps.Postgres == nil {
		return nil
	}
	if err := a.cfg.Apps.Postgres.CheckPostgresImage(ctx, d, a.cfg.Replica.State().PostgresPredecessor(d), env); err != nil {
		return err
	}
	// A failover during the wait for the other standby changes the order, so that wait is followed by another round.
	for left := a.outageLimit(d); ; {
		ordered, err := a.awaitOrder(ctx, d, log)
		if err != nil {
			return err
		}
		if !ordered {
			break
		}
		a.awaitSwitchover(ctx, d, log)
		began := time.Now()
		if left <= 0 || !a.awaitOtherStandby(ctx, d, left, log) {
			break
		}
		left -= time.Since(began)
	}
	return a.awaitRewind(ctx, d, log)
}

// outageLimit returns how long an update waits for a database or a member to recover.
func (a *Agent) outageLimit(d *fsm.Deployment) time.Duration {
	if deadline := a.cfg.Replica.State().Settings().Deadlines[d.Phase].Std(); deadline > 0 {
		return min(switchoverWait, deadline/4) // leave time to replace the container
	}
	return switchoverWait
}

// awaitSwitchover waits, for at most switchoverWait, until another member has replaced this node's as the primary.
func (a *Agent) awaitSwitchover(ctx context.Context, d *fsm.Deployment, log *stepLog) {
	leads := func(s *fsm.State) bool {
		g := s.GroupOf(d)
		return g != nil && g.PrimaryNode() == a.cfg.Node && len(d.Targets) > 1 && g.Phase != fsm.GroupUnprotected
	}
	if !leads(a.cfg.Replica.State()) {
		return
	}
	log.line("info", "waiting for a standby to become the primary")
	ctx, cancel := context.WithTimeout(ctx, switchoverWait)
	defer cancel()
	// The new primary may need this member to confirm its first commit.
	_ = a.awaitState(ctx, func(s *fsm.State) bool { return !leads(s) && (s.GroupOf(d) == nil || s.GroupOf(d).Routed() != nil) })
}

// awaitOtherStandby waits, for at most limit, while stopping this node's standby would block writes. It reports whether it waited.
func (a *Agent) awaitOtherStandby(ctx context.Context, d *fsm.Deployment, limit time.Duration, log *stepLog) (waited bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ; ctx.Err() == nil; waited = true {
		other := a.unreadyStandby(ctx, d)
		if other == "" {
			break
		}
		if !waited {
			log.line("info", fmt.Sprintf("waiting up to %s for the standby on node %s to be ready", limit.Round(time.Second), other))
		}
		_ = backoff.For(ctx, memberPoll) // the loop checks ctx
	}
	return waited
}

// unreadyStandby returns the node of the update's other standby if that is not ready, while this node's member is a ready synchronous
// standby. Otherwise it returns "". It asks the members, because their committed health does not change during an update.
func (a *Agent) unreadyStandby(ctx context.Context, d *fsm.Deployment) string {
	g := a.cfg.Replica.State().GroupOf(d)
	if a.cfg.Apps.ReadyMembers == nil || g == nil || !g.Synchronous || g.PrimaryNode() == a.cfg.Node {
		return ""
	}
	ready := a.cfg.Apps.ReadyMembers(ctx, g)
	if !slices.Contains(ready, a.cfg.Node) {
		return ""
	}
	for _, m := range g.Members {
		if m.Name != g.Primary && slices.Contains(d.Targets, m.Node) && !slices.Contains(ready, m.Node) {
			return m.Node
		}
	}
	return ""
}

// memberPoll is how often a node asks its member's supervisor while it waits for it.
const memberPoll = 250 * time.Millisecond

// memberReport returns the report of the supervisor in a workload's container, or the zero value if it does not respond.
func (a *Agent) memberReport(ctx context.Context, w *fsm.Deployment) (r failover.Report) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if s, err := a.cfg.Apps.Postgres.FindSupervisor(ctx, w); err == nil {
		r, _ = s.Report(ctx) // the zero value says so
	}
	return r
}

// rewindSilence is how long a member that was rewinding may fail to respond before it is replaced. A rewind keeps the disk busy.
const rewindSilence = 30 * time.Second

// awaitRewind waits while this node's member runs pg_rewind in a container that d is about to replace. The stop grace period may be
// too short for that, and an interrupted rewind requires a new copy of the database.
func (a *Agent) awaitRewind(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	for seen := (time.Time{}); ctx.Err() == nil; {
		w := a.cfg.Replica.State().MemberWorkload(d, a.cfg.Node)
		if w == nil || w.ID == d.ID {
			break
		}
		if role := a.memberReport(ctx, w).Role; role == failover.Rewinding {
			if seen.IsZero() {
				log.line("info", "waiting for pg_rewind to finish")
			}
			seen = time.Now()
		} else if role != "" || time.Since(seen) > rewindSilence {
			break
		}
		_ = backoff.For(ctx, memberPoll) // the loop checks ctx
	}
	return ctx.Err()
}

// awaitOrder waits until this node is the first of the update's order. It returns false if there is no order, or if the database
// has stopped serving for so long that the deployment may be the fix.
func (a *Agent) awaitOrder(ctx context.Context, d *fsm.Deployment, log *stepLog) (ordered bool, _ error) {
	var pending []string
	paused := func(s *fsm.State) bool {
		pending = nil
		now := s.Deployment(d.ID)
		if now == nil || !s.UpdatesInTurn(now) {
			return false
		}
		pending = s.UpdateOrder(now)
		return pending == nil && len(now.Targets) > 1
	}
	announced := ""
	for range loop.Changes(ctx, a.cfg.Replica.Changed) {
		if paused(a.cfg.Replica.State()) {
			limit := a.outageLimit(d)
			log.line("info", fmt.Sprintf("the database is unavailable; waiting up to %s for it to recover", limit))
			loop.Await(ctx, limit, a.cfg.Replica.Changed, func() bool { return !paused(a.cfg.Replica.State()) })
		}
		if slices.Index(pending, a.cfg.Node) <= 0 {
			break
		}
		if announced != pending[0] {
			announced = pending[0]
			log.line("info", "waiting for the member on node "+announced+" to be updated")
		}
	}
	return len(pending) > 0, ctx.Err()
}

// checkPostgresVariables rejects a new deployment whose PGDATA or mounts would hide the live database. It warns of a new password, which
// PostgreSQL's images apply only to a new database.
func (a *Agent) checkPostgresVariables(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	s := a.cfg.Replica.State()
	live := cmp.Or(s.Predecessor(d), s.RemovedDatabase(d))
	if d.Status != fsm.StatusRunning || live == nil || a.cfg.Apps.Postgres == nil || d.OneShot {
		return nil
	}
	unmanaged := live.HasUnmanagedData() && d.HasUnmanagedData()
	if !unmanaged && !d.Spec.SharesVolume(live.Spec) {
		return nil
	}
	// Data that came from the trash with its variables may have another password than live.
	p := s.Project(d.Project)
	restored := len(p.RestoredVariables(s.ActiveOf(p))) > 0 && slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool { return p.VolumeWriters[v.Name].Restored })
	live = s.LastStarted(live) // a deployment of a stopped service does not get this check
	_, had := live.Spec.Env["PGDATA"]
	_, has := d.Spec.Env["PGDATA"]
	unsupervised := d.DatabaseEngine() == fsm.EnginePostgres && !d.Supervised()
	built := (d.Source.Image == nil || live.Source.Image == nil) && imagesDiffer(d, live) // a Dockerfile or its base image may set PGDATA
	if !had && !has && !unsupervised && !built {
		return nil
	}
	liveEnv, err := a.openEnv(ctx, live, log)
	if err != nil {
		return err
	}
	env, err := a.openEnv(ctx, d, log)
	if err != nil {
		return err
	}
	if unsupervised && !restored && env["POSTGRES_PASSWORD"] != liveEnv["POSTGRES_PASSWORD"] {
		log.warn(fsm.MetadataDatabaseWarning, "POSTGRES_PASSWORD differs from the previous deployment's, but an existing database keeps its password. Unless it already has this one, set it with ALTER ROLE, or set x-kontiki.postgres: archived")
	}
	if unmanaged && env["PGDATA"] != liveEnv["PGDATA"] { // CheckDataDirectory inspects only managed volumes
		log.warn(fsm.MetadataVolumeWarning, "PGDATA has changed. Unless the host path or driver volume has the database there, PostgreSQL creates an empty one")
	}
	if !d.Spec.SharesVolume(live.Spec) {
		return nil
	}
	d, live = d.Keeping(), live.Keeping()
	unchanged := !built && env["PGDATA"] == liveEnv["PGDATA"] && slices.Equal(d.Spec.Container.Volumes, live.Spec.Container.Volumes)
	if unchanged || s.DataChange(live, d) != "" { // checkVolumeChange has allowed that change
		return nil
	}
	return a.cfg.Apps.Postgres.CheckDataDirectory(ctx, d, live, env, liveEnv)
}

func imagesDiffer(a, b *fsm.Deployment) bool {
	return a.Artifact != nil && a.Artifact.Image != nil && b.Artifact != nil && b.Artifact.Image != nil && a.Artifact.Image.ID != b.Artifact.Image.ID
}

// claimDatabase dissolves the group that replicates the deployment's volume for another service or mode, and creates the group of a
// replicated deployment. The caller has verified that this node has the volume's current data.
func (a *Agent) claimDatabase(ctx context.Context, d *fsm.Deployment) error {
	if g := a.cfg.Replica.State().ConflictingGroup(d); g != nil {
		err := a.changeGroup(ctx, fsm.DatabaseDissolve{Deployment: d.ID, Node: a.cfg.Node}, func(s *fsm.State) bool {
			now := s.DatabaseGroup(g.Project, g.Service)
			return now == nil || now.ID != g.ID
		})
		if err != nil {
			return err
		}
	}
	s := a.cfg.Replica.State()
	if !d.Replicated() || s.GroupOf(d) != nil {
		return nil
	}
	if err := s.CheckVolumePlacement(d, a.cfg.Node); err != nil { // the group may have been dissolved since the caller's check
		return err
	}
	sealed, err := a.cfg.Apps.SealSecret(ctx, secret.ScopeDatabaseGroup(d.Project), rand.Text())
	if err != nil {
		return fmt.Errorf("failed to encrypt the replication password: %w", err)
	}
	volume := d.Spec.Container.Volumes[0].Name
	create := fsm.DatabaseGroupCreate{Project: d.Project, Service: d.Service, Volume: volume, Node: a.cfg.Node,
		Generation: s.Project(d.Project).VolumeGeneration(volume, a.cfg.Node), Secret: sealed, Deployment: d.ID}
	return a.changeGroup(ctx, create, func(s *fsm.State) bool { return s.GroupOf(d) != nil || a.mustNotStart(d) })
}

// changeGroup commits a command, and waits until this node has applied it.
func (a *Agent) changeGroup(ctx context.Context, b fsm.Body, applied func(*fsm.State) bool) error {
	if err := fault.Point("agent.database.before"); err != nil {
		return err
	}
	if err := a.propose(ctx, b); err != nil && errs.CodeOf(err) != errs.Exists {
		return err
	}
	if err := a.awaitState(ctx, applied); err != nil {
		return err
	}
	return fault.Point("agent.database.after")
}

// releaseDatabase removes what a supervisor has left in the volumes that the deployment now uses without one. The containers that
// it replaces have stopped.
func (a *Agent) releaseDatabase(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	s := a.cfg.Replica.State()
	supervises := func(w *fsm.Deployment) bool { return w.Supervised() && w.Spec.SharesVolume(d.Spec) }
	if a.cfg.Apps.Postgres == nil || !d.HasVolumes() || !d.Spec.Exclusive() || d.OneShot || slices.ContainsFunc(s.Workloads(s.Owner(d)), supervises) {
		return nil
	}
	env, err := a.openEnv(ctx, d, log)
	if err != nil {
		return err
	}
	return a.cfg.Apps.Postgres.ReleasePostgres(ctx, d, env)
}

// awaitMember waits until the member that a deployment has started takes part in its group again, so that the next one may stop.
func (a *Agent) awaitMember(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	if !d.Replicated() || d.Status != fsm.StatusRunning || d.Phase != fsm.PhaseCopyingFiles {
		return nil
	}
	if err := a.ensureAppHealthy(ctx, d, log); err != nil {
		return err
	}
	a.awaitCatchUp(ctx, d)
	return a.awaitState(ctx, func(s *fsm.State) bool { return s.GroupOf(d) == nil || s.GroupOf(d).Routed() != nil })
}

// awaitCatchUp waits, for at most switchoverWait, until a streaming standby in d's container has what the primary had at its previous
// report. Until then it acknowledges no commit, so stopping the other standby would block writes.
func (a *Agent) awaitCatchUp(ctx context.Context, d *fsm.Deployment) {
	if a.cfg.Apps.Postgres == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, switchoverWait)
	defer cancel()
	for target := uint64(math.MaxUint64); ; {
		r := a.memberReport(ctx, d)
		if !r.Ready || r.Lag == 0 || r.Position.LSN >= target || backoff.For(ctx, memberPoll) != nil {
			return
		}
		target = r.Position.LSN + r.Lag
	}
}

// isRefused reports whether a check found that a supervisor refuses its container's image, settings or data.
func isRefused(err error) bool {
	var e interface{ Refused() bool }
	return errors.As(err, &e) && e.Refused()
}
