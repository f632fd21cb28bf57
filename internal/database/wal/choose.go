package wal

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/database/spool"
	"kontiki/internal/peer"
)

// Choose returns the newest base from which a database can be recovered to a time. If the archive does not reach that time yet, or
// t is 0, it first has a running primary archive its latest commits. For 0, it returns the latest recoverable time, and fails
// unless that has worked or the database's volume is missing.
func (a *Archive) Choose(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, t fsm.Time) (point fsm.PointInTime, base fsm.DatabaseBase, err error) {
	v := a.recoverySurvey(ctx, s, p)
	for _, r := range p.Volumes {
		if from := s.MissingBase(p, r); t == 0 && from != nil && s.PostgresServiceOf(p, r.Name) == db.Service {
			return v.lastArchived(db, from, s.LatestSnapshot(p.Name, r.Name, r.Node), r.Name)
		}
	}
	unflushed := "the database is not running, so they may not have been archived"
	end := latest(v.offered(db)) // in the future if a clock was wrong, which the next commit reveals
	node, _ := v.primary(db.Workload)
	if g := s.GroupOf(db.Workload); g != nil && g.Routed() != nil && !db.Workload.Stopped { // the survey lags behind a switchover
		node = g.PrimaryNode()
	}
	if node != "" && (t == 0 || t >= end || end.Std().After(time.Now())) {
		if node == a.Node {
			err = a.flushHere(ctx, db.Workload.ID)
		} else {
			err = a.Peers.Do(ctx, node, peer.Call{Method: http.MethodPost, Path: "/wal/" + dirName(p) + "/flush", In: db.Workload.ID, Within: flushTimeout + peer.Timeout}, nil)
		}
		if unflushed = ""; err != nil { // the database may be beyond repair, so a time that has been archived can still be chosen
			unflushed = "the database cannot archive them: " + err.Error()
			a.Logger.Warn("cannot archive the latest WAL before a recovery", "project", p.Name, "error", err)
		}
		again := a.recoverySurvey
		if v.unread() != "" { // do not wait as long again
			again = a.survey
		}
		s = a.Replica.State()
		v = again(ctx, s, p)
		if node, _ := v.primary(db.Workload); node == "" && unflushed == "" {
			unflushed = "the database's node has stopped responding"
		}
	}
	all := v.offered(db)
	if _, primary := v.primary(db.Workload); t == 0 && primary.Archive != "" { // not the data that a restore has replaced
		all = slices.DeleteFunc(all, func(r reach) bool { return r.Archive != primary.Archive || r.broken })
		if latest(all) == 0 {
			return point, base, errs.New(errs.Conflict, "the database's current data cannot be recovered until its next snapshot").
				WithHint("create one, and try again: kontiki volume snapshot %s", p.Name)
		}
	}
	if t == 0 && unflushed != "" && latest(all) != 0 {
		return point, base, errs.New(errs.Conflict, "cannot recover the latest commits, because %s%s", describe(unflushed), v.unread()).
			WithHint("try again while the database runs, or recover the latest archived commit: --at %s", latest(all).Std().UTC().Format(exactTime))
	}
	t = cmp.Or(t, latest(all))
	for _, r := range slices.Backward(all) {
		if r.covers(t) {
			return fsm.PointInTime{Service: db.Service, Base: r.Snapshot, Time: t}, r.DatabaseBase, nil
		}
	}
	return point, base, v.outOfRange(p, db, t)
}

// lastArchived chooses the last commit that can be replayed on a base of a database whose volume is missing. It fails if there may be later
// ones, or if the volume's newest snapshot has them all.
func (v survey) lastArchived(db fsm.Database, from, newest *fsm.VolumeSnapshot, volume string) (point fsm.PointInTime, base fsm.DatabaseBase, err error) {
	var r reach
	for _, x := range v.allReaches(db) {
		if x.Snapshot == from.Number {
			r = x
		}
	}
	later := r.lastCommit() != 0 && (newest.Number == from.Number || passes(r.until, newest))
	instead := fmt.Sprintf("restore snapshot %d: kontiki volume restore %s --snapshot %[1]d --volume %[3]s", newest.Number, newest.Project, volume)
	if later {
		instead = "recover the commits that are available: --at " + r.until.Std().UTC().Format(exactTime)
	}
	switch err := v.unlisted(from); {
	case err != nil:
		return point, base, errs.New(errs.Conflict, "cannot find the last archived commit: %w", err).WithHint("make that location available, or %s", instead)
	case r.broken:
		return point, base, errs.New(errs.Conflict, "the last archived commits cannot be recovered, because the WAL has a gap%s", v.unread()).WithHint("%s", instead)
	case !later:
		return point, base, errs.New(errs.Conflict, "the archive has no commits that follow snapshot %d%s", newest.Number, v.unread()).WithHint("%s", instead)
	}
	return fsm.PointInTime{Service: db.Service, Base: r.Snapshot, Time: r.until}, r.DatabaseBase, nil
}

// exactTime is the format of a time that users pass to --at.
const exactTime = "2006-01-02T15:04:05.000Z"

// CheckPromotion returns an error if the archive may have commits beyond the position of the member that a forced promotion would continue
// with, unless they have been recovered into a snapshot. The promotion abandons those commits.
func (a *Archive) CheckPromotion(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, member string, position fsm.WALPosition) error {
	v, g := a.survey(ctx, s, p), s.GroupOf(db.Workload)
	for i, from := range v.stores {
		if n, isNode := from.(nodeStore); isNode && v.failures[i] != nil && g != nil {
			if m := g.MemberOn(n.node); m != nil && m.Name != member { // the user has given it up
				v.failures[i] = errLost
			}
		}
	}
	var r reach // the one that leads furthest; an idle database has no commit after its newest base
	for _, x := range v.reaches(db) {
		from := s.VolumeSnapshot(p.Name, x.Snapshot)
		if len(s.PlanReplays(from, []string{x.Volume})) == 0 {
			continue
		}
		if err := v.unlisted(from); err != nil {
			return errs.New(errs.Conflict, "cannot check whether the WAL archive has commits that the remaining member lacks: %w", err).
				WithHint("make that location available, or add --ignore-archive to give up any such commits")
		}
		if x.until >= r.until && x.covers(x.until) {
			r = x
		}
	}
	ahead := slices.ContainsFunc(r.segments, func(f spool.File) bool {
		return f.LastCommit != 0 && position.Compare(fsm.WALPosition{Timeline: f.Timeline, LSN: f.End}) < 0
	})
	saved := slices.ContainsFunc(s.VolumeSnapshots(p.Name), func(o *fsm.VolumeSnapshot) bool {
		return o.Recovered != nil && !o.Recovered.Clone && o.Recovered.Service == db.Service && o.Recovered.Time >= r.until && o.Status == fsm.SnapshotComplete
	})
	if !ahead || saved {
		return nil
	}
	lacks, start := "lacks", ""
	if db.Workload.Stopped {
		lacks, start = "may lack", " start the database,"
	}
	return errs.New(errs.Conflict, "the WAL archive has commits that the remaining member %s, and the promotion would give them up. "+
		"The archive ends at %s; any later commits of the lost members cannot be recovered", lacks, r.until.Std().UTC().Format(exactTime)).
		WithHint("stop the services that write to the database, run `kontiki db restore %[1]s %[2]s --at %[3]s`, repeat the promotion,%[4]s run `kontiki db restore %[1]s %[2]s --switch`, "+
			"and start those services again. To give up the commits instead, add --ignore-archive", p.Name, db.Service, r.until.Std().UTC().Format(exactTime), start)
}

func latest(all []reach) (t fsm.Time) {
	for _, r := range all {
		t = max(t, r.until)
	}
	return t
}

// CloneTarget returns the volume into which a base can be restored for a running database, or an error if the two differ too much.
func (a *Archive) CloneTarget(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, base fsm.DatabaseBase) (string, error) {
	node, primary := a.survey(ctx, s, p).primary(db.Workload)
	for retries := 4; node == "" && retries > 0 && backoff.For(ctx, pollInterval) == nil; retries-- { // it may have just started
		node, primary = a.survey(ctx, s, p).primary(db.Workload)
	}
	volume, _, found := primary.Volume(db.Workload)
	switch {
	case node == "" || !found:
		return "", errs.New(errs.Conflict, "the database of project %q must be running to receive a clone", p.Name).WithHint("check it: kontiki db status %s", p.Name)
	case primary.Layout(db.Workload) != base.Layout:
		return "", errs.New(errs.Conflict, "the databases differ: the source has %s, and the target has %s", base.Layout, primary.Layout(db.Workload)).
			WithHint("copy the data with kontiki db dump and kontiki db import instead")
	}
	return volume, nil
}
