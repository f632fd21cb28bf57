package wal

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/remote"
)

// Status describes the times to which a supervised database can be recovered, and where its WAL is.
func (a *Archive) Status(ctx context.Context, s *fsm.State, p *fsm.Project, db fsm.Database) api.DatabaseRecovery {
	v := a.survey(ctx, s, p)
	_, primary := v.primary(db.Workload)
	all := v.offered(db)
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
		if slices.ContainsFunc(v.listings[i].archived, ours) {
			out.Warnings = append(out.Warnings, fmt.Sprintf("%s has WAL in an archive class, which a recovery cannot read until you restore it; remove the bucket's lifecycle rule", dir.wal))
		}
		if v.listings[i].Evicted != nil {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the WAL on %s has reached its size limit, so older WAL is removed early", from))
		}
	}
	slices.SortFunc(out.Copies, func(x, y api.WALCopy) int {
		return strings.Compare(strings.ToLower(x.Location), strings.ToLower(y.Location))
	})
	if from, restored, volume := s.SkippedBase(db.Workload); from != nil {
		out.Warnings = append(out.Warnings, v.skippedReplay(db, from, restored, volume))
	}
	if primary.Archive != "" && len(out.Ranges) > 0 && !slices.ContainsFunc(all, func(r reach) bool { return r.Archive == primary.Archive && !r.broken }) {
		out.Warnings = append(out.Warnings, "the latest commits are not recoverable until a snapshot completes; create one with kontiki volume snapshot "+p.Name)
	}
	out.Warnings = append(out.Warnings, warnings(s, p, len(out.Ranges) == 0)...)
	return out
}

// skippedReplay says how to recover the commits that follow a snapshot which was restored without its WAL.
func (v survey) skippedReplay(db fsm.Database, from, restored *fsm.VolumeSnapshot, volume string) string {
	text := fmt.Sprintf("the database was restored from snapshot %d without all of its WAL", restored.Number)
	point, _, err := v.lastArchived(db, from, restored, volume)
	if err != nil {
		return fmt.Sprintf("%s, and %s. To continue, which discards what it has written since, %s", text, errs.From(err).Message,
			strings.Replace(errs.From(err).Hint, "--at ", "kontiki db restore "+strings.TrimSpace(from.Project+" "+db.Service)+" --switch --at ", 1))
	}
	return fmt.Sprintf("%s. To recover the later commits, which discards what it has written since, run: kontiki db restore %s --at %s --switch",
		text, strings.TrimSpace(from.Project+" "+db.Service), point.Time.Std().UTC().Format(exactTime))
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
	for _, r := range rangesOf(v.offered(db)) {
		ranges = append(ranges, fmt.Sprintf("from %s to %s", r.From.Std().UTC().Format(timeFormat), r.Until.Std().UTC().Format(timeFormat)))
	}
	problem := "the database has no recoverable range yet"
	if len(ranges) > 0 {
		problem = fmt.Sprintf("%s is outside the recoverable range, which is %s", t.Std().UTC().Format(timeFormat), strings.Join(ranges, ", and "))
	}
	return errs.New(errs.Conflict, "%s%s", problem, v.unread()).WithField("at").WithHint("see the range in your time zone: kontiki db status %s", p.Name)
}
