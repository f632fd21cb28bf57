package wal

import (
	"fmt"
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/spool"
)

const (
	size   = 16 << 20
	first  = "aaaaaaaaaaaaaaaa"
	second = "bbbbbbbbbbbbbbbb"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// segments returns the numbered segments of a timeline. The last commit of each is at 100 times its number, plus the timeline.
func segments(archive string, timeline uint32, numbers ...uint64) (files []spool.File) {
	for _, n := range numbers {
		files = append(files, spool.File{Archive: archive, Timeline: timeline, Start: n * size, End: (n + 1) * size, LastCommit: int64(100*n) + int64(timeline)})
	}
	return files
}

func history(timeline, parent uint32, position uint64) []spool.File {
	return []spool.File{{Archive: first, Timeline: timeline, Parent: parent, Start: position}}
}

// base returns a base that ends shortly after the start of a segment.
func base(archive string, timeline uint32, segment uint64) Base {
	return Base{Snapshot: segment, Service: "db", Archive: archive, Timeline: timeline, Position: segment*size + 100, Time: fsm.Time(100 * segment)}
}

func sorted(files ...[]spool.File) []spool.File {
	return slices.SortedFunc(slices.Values(slices.Concat(files...)), spool.Compare)
}

func TestRecoverableRanges(t *testing.T) {
	ahead := segments(first, 1, 1, 2, 3, 4, 5)
	ahead[2].LastCommit += 3_600_000
	behind := segments(first, 1, 100, 101, 102, 103)
	behind[2].LastCommit = 1
	promoted := segments(first, 2, 2, 3)
	promoted[0].LastCommit, promoted[1].LastCommit = 900, 1000
	rewritten := segments(first, 1, 3, 4)
	rewritten[0].LastCommit, rewritten[1].LastCommit = 90_000, 91_000
	for name, c := range map[string]struct {
		bases  []Base
		files  []spool.File
		ranges string
		broken []bool
	}{
		"no WAL yet":              {[]Base{base(first, 1, 2)}, segments(first, 1, 1), "[]", []bool{false}},
		"bases merge":             {[]Base{base(first, 1, 1), base(first, 1, 3)}, segments(first, 1, 1, 2, 3, 4), "[{100 401}]", []bool{false, false}},
		"a gap ends a range":      {[]Base{base(first, 1, 1), base(first, 1, 5)}, segments(first, 1, 1, 2, 4, 5, 6), "[{100 201} {500 601}]", []bool{true, false}},
		"the start has expired":   {[]Base{base(first, 1, 1)}, segments(first, 1, 2, 3), "[]", []bool{true}},
		"a commit is dated ahead": {[]Base{base(first, 1, 1), base(first, 1, 5)}, ahead, "[{100 201} {500 501}]", []bool{true, false}},
		"a commit is dated back":  {[]Base{base(first, 1, 100), base(first, 1, 103)}, behind, "[{10000 10101} {10300 10301}]", []bool{true, false}},
		"a promotion accepts loss": {[]Base{base(first, 1, 1)}, sorted(segments(first, 1, 1, 2, 3, 4), history(2, 1, 2*size+50), promoted),
			"[{100 201} {402 1000}]", []bool{false}},
		"a failover": {[]Base{base(first, 1, 1)}, sorted(segments(first, 1, 1, 2), history(3, 1, 3*size+50), segments(first, 3, 3, 4)),
			"[{100 403}]", []bool{false}},
		"a former primary continues": {[]Base{base(first, 1, 1)}, sorted(segments(first, 1, 1, 2, 3, 4, 5), history(2, 1, 3*size+50)),
			"[{100 201}]", []bool{false}},
		"a failover at a segment's end": {[]Base{base(first, 1, 1)}, sorted(segments(first, 1, 1, 2, 3), history(2, 1, 3*size), segments(first, 2, 3)),
			"[{100 302}]", []bool{false}},
		"two failovers in a segment": {[]Base{base(first, 1, 1)}, sorted(segments(first, 1, 1), history(2, 1, 2*size+10), history(3, 2, 2*size+20), segments(first, 2, 2), segments(first, 3, 2)),
			"[{100 203}]", []bool{false}},
		"a base on an abandoned branch": {[]Base{base(first, 1, 1), base(first, 1, 3)}, sorted(segments(first, 1, 1, 2, 3), history(2, 1, 3*size+50), segments(first, 2, 3, 4)),
			"[{100 402}]", []bool{false, true}},
		"a base on an abandoned timeline": {[]Base{base(first, 2, 3)}, sorted(history(2, 1, 2*size), history(3, 1, 2*size), segments(first, 2, 2, 3), segments(first, 3, 2, 3)),
			"[]", []bool{true}},
		"a disk is rolled back": {[]Base{base(first, 1, 1), base(first, 1, 5)}, sorted(segments(first, 1, 1, 2, 3, 4, 5, 6), rewritten),
			"[{100 201} {90000 91000}]", []bool{false, true}},
		"restored data reuses positions": {[]Base{base(first, 1, 1), base(second, 1, 2)}, sorted(segments(first, 1, 1), segments(second, 1, 2, 3)),
			"[{100 101} {200 301}]", []bool{false, false}},
	} {
		all := reaches(c.bases, c.files)
		var broken []bool
		for _, r := range all {
			broken = append(broken, r.broken)
		}
		if got := fmt.Sprintf("%d", []api.TimeRange(rangesOf(all))); got != c.ranges || !slices.Equal(broken, c.broken) {
			t.Errorf("%s: ranges %s and broken %v, want %s and %v", name, got, broken, c.ranges, c.broken)
		}
	}
}

func TestABaseThatIsDatedBackDoesNotCoverTheTimeBeforeItsData(t *testing.T) {
	const hour = 3_600_000
	files, earlier, misdated := segments(first, 1, 1, 2, 3, 4), base(first, 1, 1), base(first, 1, 3)
	earlier.Time, misdated.Time = 11*hour, 12*hour // the node rebooted at 14:00
	files[0].LastCommit, files[1].LastCommit, files[2].LastCommit, files[3].LastCommit = 13*hour, 14*hour, 12*hour+1, 15*hour
	if r := reaches([]Base{earlier, misdated}, files)[1]; r.covers(13*hour) || !r.covers(14*hour) || !r.covers(15*hour) {
		t.Errorf("its ranges are %d", r.ranges())
	}
}

func TestABaseThatIsDatedAheadReportsTheCommitsThatItOmits(t *testing.T) {
	files, b := segments(first, 1, 1, 2), base(first, 1, 1)
	b.Time = 3_600_000
	if r := reaches([]Base{b}, files)[0]; !r.omitsCommits(300) || r.omitsCommits(b.Time) {
		t.Errorf("the reach is %+v", r)
	}
}

func TestRecoveryReadsOnlyItsBranchAndStopsAfterItsTime(t *testing.T) {
	failover := history(2, 1, 3*size+50)
	r := reaches([]Base{base(first, 1, 2)}, sorted(segments(first, 1, 1, 2, 3, 4), failover, segments(first, 2, 3, 4, 5)))[0]
	if got, want := r.files(302), slices.Concat(failover, segments(first, 1, 2), segments(first, 2, 3, 4)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRetentionKeepsWhatTheBasesNeed(t *testing.T) {
	at := func(b Base, days fsm.Time) Base {
		b.Time, b.uptime = days*window/7, fsm.Millis(days*window/7)
		return b
	}
	scheduled := func(b Base, days fsm.Time) Base {
		b.shortLived = true
		return at(b, days)
	}
	ahead, formerName := base(first, 1, 4), base(first, 1, 1)
	ahead.Time, formerName.Service = ahead.Time+2*window, "former"
	files := sorted(segments(first, 1, 1, 2, 3, 4, 5), history(2, 1, size), segments(second, 1, 1, 9))
	for name, c := range map[string]struct {
		bases []Base
		want  []spool.File
	}{
		"a clock that is ahead":    {[]Base{base(first, 1, 1), base(first, 1, 5), ahead}, sorted(segments(first, 1, 1, 2, 3, 4, 5), history(2, 1, size))},
		"no base":                  {},
		"from the oldest base":     {[]Base{base(first, 1, 3), base(first, 1, 5)}, sorted(segments(first, 1, 3, 4, 5), history(2, 1, size))},
		"a whole week":             {[]Base{at(base(first, 1, 1), 1), at(base(first, 1, 4), 10), at(base(first, 1, 5), 20)}, sorted(segments(first, 1, 4, 5), history(2, 1, size))},
		"a renamed service":        {[]Base{at(formerName, 1), at(base(first, 1, 4), 10), at(base(first, 1, 5), 20)}, sorted(segments(first, 1, 4, 5), history(2, 1, size))},
		"an old manual snapshot":   {[]Base{at(base(first, 1, 1), 1), scheduled(base(first, 1, 4), 394), scheduled(base(first, 1, 5), 400)}, sorted(segments(first, 1, 4, 5), history(2, 1, size))},
		"a recent manual snapshot": {[]Base{at(base(first, 1, 3), 390), scheduled(base(first, 1, 5), 400)}, sorted(segments(first, 1, 3, 4, 5), history(2, 1, size))},
		"only manual snapshots":    {[]Base{at(base(first, 1, 3), 1), at(base(first, 1, 5), 400)}, sorted(segments(first, 1, 3, 4, 5), history(2, 1, size))},
		"a schedule that failed":   {[]Base{scheduled(base(first, 1, 3), 1), at(base(first, 1, 4), 2), scheduled(base(first, 1, 5), 400)}, sorted(segments(first, 1, 3, 4, 5), history(2, 1, size))},
		"replaced data expires":    {[]Base{at(base(first, 1, 1), 1), at(base(second, 1, 8), 10), at(base(second, 1, 9), 20)}, segments(second, 1, 9)},
	} {
		keep := needed(c.bases)
		if got := slices.DeleteFunc(slices.Clone(files), func(f spool.File) bool { return !keep(f) }); !slices.Equal(got, c.want) {
			t.Errorf("%s: kept %v, want %v", name, got, c.want)
		}
	}
}

func TestAFormerPrimarysLastBaseDoesNotKeepAllWAL(t *testing.T) {
	r := fsmtest.NewSharingNode(t, fsm.SnapshotPolicy{Every: 3_600_000, KeepHourly: 1, KeepDaily: 1, KeepWeekly: 1})
	r.AddSnapshot("n1", fsm.SnapshotReport{Bases: []fsm.DatabaseBase{{Service: "db", Volume: "data", Archive: first, Timeline: 1, Position: 1, Time: fsm.Now()}}})
	shortLived := func() bool { return basesOf(r.State(), "shop", r.State().HasCopy)[0].shortLived }
	before := shortLived()
	r.Fence()
	r.Promote("n2")
	if !before || shortLived() {
		t.Errorf("short-lived before the switchover: %t, after it: %t", before, shortLived())
	}
}

func TestAnAbandonedBaseIsNotHiddenByAnEarlierOne(t *testing.T) {
	files := sorted(segments(first, 1, 1, 2, 3), history(2, 1, 3*size+50), segments(first, 2, 3, 4))
	got := newestOf(first, reaches([]Base{base(first, 1, 1), base(first, 1, 3), base(second, 1, 9)}, files))
	if len(got) != 1 || got[0].Snapshot != 3 || !got[0].broken {
		t.Errorf("got %+v", got)
	}
}
