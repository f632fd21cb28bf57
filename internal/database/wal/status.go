package wal

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/database/spool"
	"kontiki/internal/peer"
	"kontiki/internal/volume/remote"
)

// Status describes the times to which a supervised database can be recovered, and where its WAL is.
func (a *Archive) Status(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database) api.DatabaseRecovery {
	v := a.survey(ctx, s, p)
	_, primary := v.primary(db.Workload)
	all := v.reaches(db)
	for i, r := range all { // an idle database adds nothing to its archive
		if idle := primary.Idle; idle != nil && slices.ContainsFunc(r.segments, idle.Within) {
			all[i].until = max(r.until, fsm.Time(idle.Time.UnixMilli()))
		}
	}
	out := api.DatabaseRecovery{Ranges: rangesOf(all), Gaps: []api.TimeRange{}, Copies: []api.WALCopy{}}
	for i := 1; i < len(out.Ranges); i++ {
		if gap := (api.TimeRange{From: out.Ranges[i-1].Until, Until: out.Ranges[i].From}); gap.From < gap.Until {
			out.Gaps = append(out.Gaps, gap)
		}
	}
	ours := func(f spool.File) bool {
		return f.Archive == primary.Archive || slices.ContainsFunc(all, func(r reach) bool { return r.Archive == f.Archive })
	}
	inS3 := map[spool.File]bool{} // several directories may have a file
	for i, from := range v.stores {
		dir, isS3 := from.(s3Store)
		c := api.WALCopy{Location: from.String()}
		if j := slices.IndexFunc(out.Copies, func(o api.WALCopy) bool { return o.Location == c.Location }); j >= 0 { // another directory in S3
			c = out.Copies[j]
			out.Copies = slices.Delete(out.Copies, j, j+1)
		}
		for _, f := range v.listings[i].Files {
			if ours(f) && !(isS3 && inS3[f]) {
				inS3[f] = inS3[f] || isS3
				c.Files, c.Until = c.Files+1, max(c.Until, fsm.Time(f.LastCommit))
			}
		}
		if v.failures[i] != nil && isS3 && dir.wal != a.S3.WAL(remote.ProjectURL(s, p)) {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the former location %s may have more WAL, but cannot be read: %s", dir.wal, describe(v.failures[i].Error())))
		} else if v.failures[i] != nil {
			c.Error = describe(v.failures[i].Error())
		}
		if c.Files > 0 || c.Error != "" {
			out.Copies = append(out.Copies, c)
		}
		if v.listings[i].Evicted != nil {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the WAL on %s has reached its size limit, so older WAL is removed early", from))
		}
	}
	slices.SortFunc(out.Copies, func(x, y api.WALCopy) int {
		return strings.Compare(strings.ToLower(x.Location), strings.ToLower(y.Location))
	})
	out.Warnings = append(out.Warnings, warnings(s, p, len(out.Ranges) == 0)...)
	return out
}

func warnings(s *fsm.State, p *fsm.Project, empty bool) (out []string) {
	switch {
	case empty && !s.SnapshotPolicy(p).Enabled():
		out = append(out, `point-in-time recovery requires snapshots; add "snapshots: 1h" to kontiki.yaml and redeploy`)
	case !s.SnapshotPolicy(p).Enabled():
		out = append(out, `no WAL expires while the project has no snapshot schedule; add "snapshots: 1h" to kontiki.yaml, or delete its snapshots`)
	case empty:
		out = append(out, "recovery becomes possible shortly after the next snapshot; see kontiki volume snapshots "+p.Name)
	}
	if remote.ProjectURL(s, p) == "" && len(slices.Collect(s.Nodes())) == 1 {
		out = append(out, "WAL is stored only on this node, within a size limit, and is lost with it; set snapshots_to or add a node")
	}
	for _, x := range s.ArchiveProblems(p) {
		if x.Failing != "" {
			out = append(out, fmt.Sprintf("node %s: %s", x.Node, x.Failing))
		}
		if x.Gap != "" {
			out = append(out, fmt.Sprintf("node %s dropped WAL: %s", x.Node, x.Gap))
		}
	}
	return out
}

// rangesOf merges the times that the bases cover.
func rangesOf(all []reach) []api.TimeRange {
	type part struct {
		api.TimeRange
		archive string
	}
	var parts []part
	for _, r := range all {
		for _, times := range r.ranges() {
			parts = append(parts, part{times, r.Archive})
		}
	}
	slices.SortStableFunc(parts, func(a, b part) int { return compareRanges(a.TimeRange, b.TimeRange) })
	ranges, archive := []api.TimeRange{}, ""
	for _, x := range parts {
		if last := len(ranges) - 1; last >= 0 && x.archive == archive && x.From <= ranges[last].Until {
			ranges[last].Until = max(ranges[last].Until, x.Until)
		} else {
			ranges, archive = append(ranges, x.TimeRange), x.archive
		}
	}
	return ranges
}

const timeFormat = "2006-01-02 15:04:05.000 MST"

func (v survey) outOfRange(p *fsm.Project, db fsm.Database, t fsm.Time) error {
	var ranges []string
	for _, r := range rangesOf(v.reaches(db)) {
		ranges = append(ranges, fmt.Sprintf("from %s to %s", r.From.Std().UTC().Format(timeFormat), r.Until.Std().UTC().Format(timeFormat)))
	}
	problem := "the database has no recoverable range yet"
	if len(ranges) > 0 {
		problem = fmt.Sprintf("%s is outside the recoverable range, which is %s", t.Std().UTC().Format(timeFormat), strings.Join(ranges, ", and "))
	}
	return errs.New(errs.Conflict, "%s%s", problem, v.unread()).WithField("at").WithHint("see the range in your time zone: kontiki db status %s", p.Name)
}

// Choose returns the newest base from which a database can be recovered to a time. If the archive does not reach that time yet, or
// t is 0, it first has a running primary archive its latest commits. For 0, it returns the latest recoverable time, and fails
// unless that has worked or the database's volume is missing.
func (a *Archive) Choose(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, t fsm.Time) (point fsm.PointInTime, base fsm.DatabaseBase, err error) {
	v := a.survey(ctx, s, p)
	for _, r := range p.Volumes {
		if from := s.MissingBase(p, r); t == 0 && from != nil && s.PostgresServiceOf(p, r.Name) == db.Service {
			return v.lastArchived(db, from, r.Name)
		}
	}
	unflushed := "the database is not running, so they may not have been archived"
	end := latest(v.reaches(db)) // in the future if a clock was wrong, which the next commit reveals
	if node, _ := v.primary(db.Workload); node != "" && (t == 0 || t >= end || end.Std().After(time.Now())) {
		if node == a.Node {
			err = a.flushHere(ctx, db.Workload.ID)
		} else {
			err = a.Peers.Do(ctx, node, peer.Call{Method: http.MethodPost, Path: "/wal/" + dirName(p) + "/flush", In: db.Workload.ID, Within: flushTimeout + peer.Timeout}, nil)
		}
		if unflushed = ""; err != nil { // the database may be beyond repair, so a time that has been archived can still be chosen
			unflushed = "the database cannot archive them: " + err.Error()
			a.Logger.Warn("cannot archive the latest WAL before a recovery", "project", p.Name, "error", err)
		}
		s = a.Replica.State()
		v = a.survey(ctx, s, p)
	}
	all := v.reaches(db)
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

// lastArchived chooses the last archived commit of a database whose volume is missing, and fails if there may be later ones. It uses only
// the newest snapshot, because an earlier one could give older data than that has.
func (v survey) lastArchived(db fsm.Database, from *fsm.VolumeSnapshot, volume string) (point fsm.PointInTime, base fsm.DatabaseBase, err error) {
	var r reach
	for _, x := range v.allReaches(db) {
		if x.Snapshot == from.Number {
			r = x
		}
	}
	instead := fmt.Sprintf("restore snapshot %d: kontiki volume restore %s --snapshot %[1]d --volume %[3]s", from.Number, from.Project, volume)
	if r.lastCommit() != 0 {
		instead = "recover the commits that are available: --at " + r.until.Std().UTC().Format(exactTime)
	}
	switch err := v.unlisted(from); {
	case err != nil:
		return point, base, errs.New(errs.Conflict, "cannot find the last archived commit: %w", err).WithHint("make that location available, or %s", instead)
	case r.broken:
		return point, base, errs.New(errs.Conflict, "the last archived commits cannot be recovered, because the WAL has a gap%s", v.unread()).WithHint("%s", instead)
	case r.lastCommit() == 0:
		return point, base, errs.New(errs.Conflict, "the archive has no commits that follow snapshot %d%s", from.Number, v.unread()).WithHint("%s", instead)
	}
	return fsm.PointInTime{Service: db.Service, Base: r.Snapshot, Time: r.until}, r.DatabaseBase, nil
}

// exactTime is the format of a time that users pass to --at.
const exactTime = "2006-01-02T15:04:05.000Z"

// CheckPromotion returns an error if the archive has commits beyond the position of the member that a forced promotion would continue with,
// unless their recovery has been attempted. The promotion abandons those commits.
func (a *Archive) CheckPromotion(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database, position fsm.WALPosition) error {
	all := a.survey(ctx, s, p).reaches(db)
	if len(all) == 0 {
		return nil
	}
	r := all[len(all)-1]
	ahead := slices.ContainsFunc(r.segments, func(f spool.File) bool {
		return f.LastCommit != 0 && position.Compare(fsm.WALPosition{Timeline: f.Timeline, LSN: f.End}) < 0
	})
	attempted := slices.ContainsFunc(s.VolumeSnapshots(p.Name), func(v *fsm.VolumeSnapshot) bool {
		return v.Recovered != nil && !v.Recovered.Clone && v.Recovered.Service == db.Service && v.Recovered.Time >= r.until && v.Status != fsm.SnapshotPending
	})
	if !ahead || attempted || !r.covers(r.until) || len(s.PlanReplays(s.VolumeSnapshot(p.Name, r.Snapshot), []string{r.Volume})) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "the WAL archive has commits that the remaining member lacks, and they cannot be recovered after the promotion").
		WithHint("save them with `kontiki db restore %[1]s %[2]s --at %[3]s`, repeat the promotion, and then use them with `kontiki db restore %[1]s %[2]s --switch`",
			p.Name, db.Service, r.until.Std().UTC().Format(exactTime))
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
