package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

const oneHour = 3_600_000

// newPolicyLog returns a cluster at the given level, without projects.
func newPolicyLog(t *testing.T, level fsm.Level) snapshotLog {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	l := snapshotLog{fsmtest.New(t, fsm.DefaultSettings(), nodes...), t}
	l.Must(t, fsm.ClusterLevel{Level: level}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	return l
}

// deployWith deploys the project "db" with a volume, and returns the deployment's ID.
func (l snapshotLog) deployWith(spec api.Spec) string {
	l.t.Helper()
	spec.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	l.DeployImage(l.t, "db", "n1", spec.WithDefaults())
	return l.project().Active
}

// snapshotAfter orders a snapshot and completes it with the given size, that many hours from now.
func (l snapshotLog) snapshotAfter(hours fsm.Time, order fsm.SnapshotOrder, size int64) {
	l.t.Helper()
	for s := l.State(); s.Level() >= fsm.Level9 && s.Uptime() < fsm.Millis(hours*oneHour); s = l.State() {
		l.Must(l.t, fsm.ClusterUptime{Uptime: min(s.Uptime()+fsm.Longest, fsm.Millis(hours*oneHour))})
	}
	l.snapshotWithSkew(hours, order, size)
}

// snapshotWithSkew orders a snapshot and completes it on a node whose clock is that many hours ahead.
func (l snapshotLog) snapshotWithSkew(hours fsm.Time, order fsm.SnapshotOrder, size int64) {
	l.t.Helper()
	order.Project = "db"
	l.Must(l.t, order)
	cmd := fsm.NewCommand(fsm.SnapshotReport{Ref: l.State().VolumeSnapshot("db", l.project().LastSnapshot).Ref(),
		Root: "sha256:" + strings.Repeat("a", 64), Size: size, Sizes: map[string]int64{"data": size}}, "test")
	cmd.Time += hours * oneHour
	if r := l.Append(cmd)[0]; r.Err != nil {
		l.t.Fatal(r.Err)
	}
}

func TestDefaultSnapshotPolicy(t *testing.T) {
	hook := &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "data"}
	for name, c := range map[string]struct {
		created fsm.Level
		policy  *fsm.SnapshotPolicy
		every   fsm.Millis
	}{
		"new project":            {fsm.Level9, nil, oneHour},
		"off":                    {fsm.Level9, &fsm.SnapshotPolicy{}, 0},
		"configured":             {fsm.Level9, &fsm.SnapshotPolicy{Every: 60_000}, 60_000},
		"only a hook":            {fsm.Level9, &fsm.SnapshotPolicy{Hook: hook}, oneHour},
		"off with a hook":        {fsm.Level9, &fsm.SnapshotPolicy{Hook: hook, Off: true}, 0},
		"existing project":       {fsm.Level8, nil, 0},
		"off during the upgrade": {fsm.Level8, &fsm.SnapshotPolicy{}, 0},
	} {
		l := newPolicyLog(t, c.created)
		spec := api.Spec{Snapshots: c.policy}
		if needs := spec.WithDefaults().Needs(); needs > fsm.Level8 {
			t.Errorf("%s: the spec needs level %d", name, needs)
		}
		l.deployWith(spec)
		if c.created < fsm.Level9 {
			if l.State().ActiveOf(l.project()).Spec.Snapshots.Off {
				t.Errorf("%s: a field of level 9 was stored at level 8", name)
			}
			l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
			l.deployWith(spec)
		}
		if got := l.State().SnapshotPolicy(l.project()).Every; got != c.every {
			t.Errorf("%s: the interval is %d, want %d", name, got, c.every)
		}
	}
}

func TestRollbackKeepsProtection(t *testing.T) {
	off, slow := api.Spec{Snapshots: &fsm.SnapshotPolicy{}}, api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 24 * oneHour}}
	hooked := api.Spec{Snapshots: &fsm.SnapshotPolicy{Hook: &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "data"}}}
	failover := api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 60_000, KeepDaily: 30}, Failover: &fsm.FailoverPolicy{MaxLoss: 300_000}}
	for name, c := range map[string]struct {
		level              fsm.Level
		target, live, want api.Spec
	}{
		"schedule and failover": {fsm.Level9, api.Spec{}, failover, failover},
		"to off":                {fsm.Level9, off, slow, slow},
		"to a longer interval":  {fsm.Level9, slow, failover, failover},
		"to a hook":             {fsm.Level9, hooked, failover, failover},
		"default to off":        {fsm.Level9, off, api.Spec{}, api.Spec{}},
		"off to a schedule":     {fsm.Level9, slow, off, slow},
		"off to failover":       {fsm.Level9, failover, off, api.Spec{Snapshots: failover.Snapshots}},
		"level 8":               {fsm.Level8, api.Spec{}, failover, api.Spec{}},
	} {
		l := newPolicyLog(t, c.level)
		target := l.deployWith(c.target)
		l.deployWith(c.live)
		id := fsm.NewID()
		l.Must(t, fsm.DeploymentRollback{ID: id, Project: "db", Target: target})
		d, want := l.State().Deployment(id), c.want.WithDefaults()
		if d.Spec.Snapshots != want.Snapshots || d.Spec.Failover != want.Failover || !l.State().RollsBack(d) {
			t.Errorf("%s: the rollback has %+v and %+v", name, d.Spec.Snapshots, d.Spec.Failover)
		}
	}
}

// Retrying a failing migration must not delete the snapshot from before its first attempt.
func TestSafetySnapshotsHaveAMinimumAge(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level8, fsm.Level9} {
		l := newPolicyLog(t, level)
		attempt := func(hours fsm.Time) {
			l.snapshotAfter(hours, fsm.SnapshotOrder{Deployment: l.deployWith(api.Spec{})}, 1)
		}
		for range 7 {
			attempt(0)
		}
		attempt(47)
		if kept := l.State().VolumeSnapshot("db", 1) != nil; kept != (level == fsm.Level9) {
			t.Fatalf("level %d: the first snapshot is kept: %t", level, kept)
		}
		if level == fsm.Level9 {
			l.Must(t, fsm.SnapshotDelete{Project: "db", Number: 2}) // an operator may free the space
		}
		attempt(49)
		if n := len(l.State().VolumeSnapshots("db")); n != 5 {
			t.Errorf("level %d: %d snapshots are left after 49 hours, want 5", level, n)
		}
	}
}

func TestAWrongClockEndsNoMinimumAge(t *testing.T) {
	const year = 365 * 24
	for _, skew := range [][3]fsm.Time{{0, 0, year}, {-year, -year, 0}, {0, -year, 0}} {
		for _, shrinks := range []bool{false, true} {
			l := newPolicyLog(t, fsm.Level9)
			l.snapshotAfter(0, fsm.SnapshotOrder{Deployment: l.deployWith(api.Spec{})}, 0)
			l.Must(t, fsm.ClusterUptime{Uptime: fsm.Longest})
			l.snapshotWithSkew(skew[0], fsm.SnapshotOrder{Deployment: l.deployWith(api.Spec{})}, 1)
			size := int64(1)
			if shrinks {
				size = 0
			}
			l.snapshotWithSkew(skew[1], fsm.SnapshotOrder{Deployment: l.deployWith(api.Spec{})}, size)
			if shrinks { // only the shrink holds it now
				l.Must(t, fsm.ClusterUptime{Uptime: fsm.Longest + 72*oneHour})
			}
			for range 6 {
				l.snapshotWithSkew(skew[2]+72, fsm.SnapshotOrder{Deployment: l.deployWith(api.Spec{})}, size)
			}
			if s := l.State(); s.VolumeSnapshot("db", 1) != nil || s.VolumeSnapshot("db", 2) == nil {
				t.Errorf("skew %v, shrinks %t: the oldest snapshot is %d, want 2", skew, shrinks, s.VolumeSnapshots("db")[0].Number)
			}
		}
	}
}

func TestSnapshotBeforeAShrinkIsKept(t *testing.T) {
	const mib = 1 << 20
	scheduled := fsm.SnapshotOrder{Node: "n1"}
	for _, c := range []struct {
		level         fsm.Level
		before, after int64
		kept          bool
	}{
		{fsm.Level9, 100 * mib, 49 * mib, true}, {fsm.Level9, 100 * mib, 50 * mib, false},
		{fsm.Level9, 100, 0, true}, {fsm.Level9, 100, 1, false}, {fsm.Level9, 0, 0, false},
		{fsm.Level8, 100 * mib, 0, false},
	} {
		l := newPolicyLog(t, c.level)
		l.deployWith(api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 60_000, KeepHourly: 1, KeepDaily: 1, KeepWeekly: 1}})
		l.snapshotAfter(0, scheduled, c.before)
		for range 6 {
			l.snapshotAfter(29*24, scheduled, c.after)
		}
		if kept := l.State().VolumeSnapshot("db", 1) != nil; kept != c.kept {
			t.Errorf("%+v: kept is %t", c, kept)
		}
		if l.snapshotAfter(60*24, scheduled, c.after); l.State().VolumeSnapshot("db", 1) != nil {
			t.Errorf("%+v: the snapshot is kept for more than 30 days", c)
		}
	}
}

func TestRestoreIsNotAShrink(t *testing.T) {
	for _, number := range []uint64{2, 1} {
		l := newPolicyLog(t, fsm.Level9)
		l.deployWith(api.Spec{})
		for _, size := range []int64{1 << 20, 100 << 20, 0} {
			l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, size)
		}
		shrunk := func() bool { return l.State().StillShrunk(l.State().VolumeSnapshot("db", 2), "data") }
		if !shrunk() {
			t.Fatal("the volume has not shrunk")
		}
		l.Must(t, restoreOf(number))
		l.report("", fsm.RestoreStopping)
		l.report("", fsm.RestoreSnapshotting, "data")
		l.finish(0, "")
		l.report("", fsm.RestoreWriting)
		l.report("", fsm.RestoreComplete)
		l.Must(t, fsm.SnapshotReport{Ref: l.State().VolumeSnapshot("db", l.project().LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("a", 64),
			Sizes: l.State().VolumeSnapshot("db", number).Sizes})
		if shrunk() {
			t.Errorf("the volume counts as shrunk after restoring snapshot %d", number)
		}
		for _, v := range l.State().VolumeSnapshots("db") {
			if (v.Shrunk != nil) != (v.Number == 2) {
				t.Errorf("snapshot %d has %+v", v.Number, v.Shrunk)
			}
		}
	}
}

func TestRoutineShrinksKeepFewSnapshots(t *testing.T) {
	l := newPolicyLog(t, fsm.Level9)
	l.deployWith(api.Spec{})
	for i := range int64(40) {
		l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, i%2)
	}
	if held := slices.DeleteFunc(l.State().VolumeSnapshots("db"), func(v *fsm.VolumeSnapshot) bool { return v.Shrunk == nil }); len(held) != 10 || held[0].Number != 2 {
		t.Errorf("%d snapshots are held, want 10 with the first", len(held))
	}
	l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, 100<<20)
	for i := range int64(5) {
		l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, i%2)
	}
	if v := l.State().VolumeSnapshot("db", 41); len(v.Shrunk) != 1 {
		t.Errorf("routine shrinks hide a real loss: %+v", v.Shrunk)
	}
}

func TestADeletionThatSpansSnapshotsKeepsTheCompleteOne(t *testing.T) {
	for _, c := range []struct {
		sizes  []int64 // in MiB
		held   []uint64
		warned uint64
	}{
		{[]int64{90, 100, 60, 0, 0}, []uint64{2, 3}, 2},
		{[]int64{100, 100, 80, 60, 45, 44}, []uint64{2}, 2},
		{[]int64{100, 97, 94, 0}, []uint64{3}, 3},
		{[]int64{100, 60, 60, 40}, nil, 0},
		{[]int64{100, 0, 70}, []uint64{1}, 0},
	} {
		l := newPolicyLog(t, fsm.Level9)
		l.deployWith(api.Spec{})
		for _, size := range c.sizes {
			l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, size<<20)
		}
		var held []uint64
		s := l.State()
		for _, v := range s.VolumeSnapshots("db") {
			if v.Shrunk != nil {
				held = append(held, v.Number)
			}
		}
		choice := s.ChooseSnapshot(fsm.SnapshotQuery{Project: "db", Volumes: []string{"data"}})
		if !slices.Equal(held, c.held) || choice.BeforeShrink != c.warned || c.warned != 0 && (len(choice.Warnings()) != 1 || !s.StillShrunk(s.VolumeSnapshot("db", c.warned), "data")) {
			t.Errorf("%+v: %v are held, and a recovery warns %q", c, held, choice.Warnings())
		}
	}
}

func TestSnapshotsOfADeletedVolumeExpire(t *testing.T) {
	l := newPolicyLog(t, fsm.Level9)
	spec := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "old", Path: "/old"}}}
	l.DeployImage(t, "db", "n1", spec.WithDefaults())
	l.snapshotAfter(0, fsm.SnapshotOrder{Deployment: l.project().Active}, 1)
	l.DeployImage(t, "db", "n1", spec.WithDefaults())
	l.snapshotAfter(0, fsm.SnapshotOrder{Deployment: l.project().Active}, 1)
	l.deployWith(api.Spec{})
	l.Must(t, fsm.VolumeDelete{Project: "db", Name: "old"})
	for range 5 {
		l.snapshotAfter(49, fsm.SnapshotOrder{Deployment: l.deployWith(api.Spec{})}, 1)
	}
	if first := l.State().VolumeSnapshots("db")[0]; first.Number != 2 {
		t.Errorf("the oldest snapshot is %d, want only the last one of the deleted volume", first.Number)
	}
}

func TestPromotionKeepsThePreviewsOwnSchedule(t *testing.T) {
	for every, want := range map[fsm.Millis]fsm.Millis{0: 24 * oneHour, 60_000: 60_000} {
		l := newPolicyLog(t, fsm.Level9)
		l.deployWith(api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 24 * oneHour}})
		live := l.State().ActiveOf(l.project())
		spec, preview, id := fsm.DefaultSpec(), fsm.NewID(), fsm.NewID()
		spec.Snapshots.Every = every
		l.Must(t, fsm.DeploymentCreate{ID: preview, Project: "db", Source: live.Source, Spec: spec, Preview: true}, fsm.DeploymentStart{ID: preview, Builder: "n1", Targets: []string{"n1"}})
		l.FinishImage(t, preview, "n1")
		l.Must(t, fsm.DeploymentRollback{ID: id, Project: "db", Target: preview})
		if got := l.State().Deployment(id).Spec.Snapshots.Every; got != want {
			t.Errorf("promoting a preview with the interval %d gives %d, want %d", every, got, want)
		}
	}
}

func TestPromotionKeepsAutomaticFailover(t *testing.T) {
	l := newFailoverLog(t, false, true)
	live, preview, id := l.State().ActiveOf(l.project()), fsm.NewID(), fsm.NewID()
	spec := fsm.DefaultSpec()
	spec.Snapshots.Every = oneHour
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.DeploymentCreate{ID: preview, Project: "db", Source: live.Source, Spec: spec, Preview: true},
		fsm.DeploymentStart{ID: preview, Builder: "n1", Targets: []string{"n1"}})
	l.FinishImage(t, preview, "n1")
	l.Must(t, fsm.DeploymentRollback{ID: id, Project: "db", Target: preview})
	if got := l.State().Deployment(id).Spec; !got.Failover.Enabled() || got.Snapshots.Every != live.Spec.Snapshots.Every {
		t.Errorf("the promotion has the failover policy %+v and the snapshots %+v", got.Failover, got.Snapshots)
	}
}

func TestATrashEntryStartsWithTheSizeOfItsLastSnapshot(t *testing.T) {
	for _, b := range []fsm.Body{fsm.VolumeDelete{Project: "db", Name: "data"}, fsm.ProjectDelete{Name: "db"}} {
		l := newPolicyLog(t, fsm.Level9)
		l.deployWith(api.Spec{})
		l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, 4096)
		l.Must(t, fsm.ProjectStop{Project: "db"}, b)
		if s := l.State(); s.Trash()[0].Size != 4096 || s.LatestSnapshot("db", "data", "n1") != nil {
			t.Errorf("%s: the entry has %d bytes, and the lineage has %+v", b.Kind(), s.Trash()[0].Size, s.LatestSnapshot("db", "data", "n1"))
		}
	}
}

func TestLaterAndLargerShrinksDoNotDisplaceALoss(t *testing.T) {
	l := newPolicyLog(t, fsm.Level9)
	l.deployWith(api.Spec{})
	sizes := slices.Concat(slices.Repeat([]int64{1, 0}, 3), []int64{1 << 20, 0}, slices.Repeat([]int64{100 << 20, 0}, 15), []int64{100 << 20, 60 << 20, 0})
	for _, size := range sizes {
		l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, size)
	}
	var held []uint64
	for _, v := range l.State().VolumeSnapshots("db") {
		if len(v.Shrunk) > 0 {
			held = append(held, v.Number)
		}
	}
	if len(held) != 10 || !slices.Contains(held, 7) || !slices.Equal(held[8:], []uint64{39, 40}) {
		t.Errorf("snapshots %v are held, want 10 with 7, 39 and 40", held)
	}
}
