package monitor

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

// leading is a leader that watches a cluster, with its own clock.
type leading struct {
	*log
	Watch
	at time.Time
}

func lead(l *log) *leading { return &leading{log: l, at: time.Unix(1_800_000_000, 0)} }

// looks advances the clock by after, runs one check, and applies and returns what the leader records.
func (x *leading) looks(after time.Duration, change func(*View)) (noted []string) {
	x.t.Helper()
	x.at = x.at.Add(after)
	o := x.log.look()
	o.Now = o.State.LogTime
	if change != nil {
		change(&o)
	}
	notes := x.Evaluate(o, x.at)
	for i := range notes {
		n := &notes[i]
		word := n.Severity
		if n.Over {
			word = "over"
		}
		if n.ID == "" {
			n.ID = fsm.NewID()
		}
		if o.State.Alert(n.ID) == nil {
			word = "new " + word
		}
		noted = append(noted, fmt.Sprintf("%s %s %s", word, n.Kind, n.Object))
	}
	if len(notes) > 0 {
		x.Must(x.t, fsm.AlertsNote{Alerts: notes})
	}
	return noted
}

func diskOf(free int64) func(*View) {
	return func(o *View) {
		n := o.Leader.Nodes["n2"]
		n.Disk = inventory.Disk{Free: free, Total: 100 << 30}
		o.Leader.Nodes["n2"] = n
	}
}

func atLevel6(t *testing.T) *log {
	l := newLog(t)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level6})
	return l
}

func want(t *testing.T, step string, got []string, notes ...string) {
	t.Helper()
	if diff := cmp.Diff(notes, got); diff != "" {
		t.Errorf("%s: %s", step, diff)
	}
}

func TestAlertFiresAndResolvesAfterItsHoldTime(t *testing.T) {
	x := lead(atLevel6(t))
	low, full, fine := diskOf(5<<30), diskOf(1<<20), diskOf(50<<30)
	want(t, "at first", x.looks(0, low))
	want(t, "soon", x.looks(29*time.Second, low))
	want(t, "gone for a moment", x.looks(time.Second, fine))
	want(t, "there again", x.looks(time.Second, low))
	want(t, "after 30 s", x.looks(30*time.Second, low), "new warning disk_low n2")
	id := x.State().OpenAlert("disk_low", "n2").ID
	want(t, "nothing new", x.looks(time.Hour, low))
	want(t, "other numbers, not long after", x.looks(time.Minute, diskOf(4<<30)), "warning disk_low n2")
	want(t, "and once more", x.looks(time.Minute, diskOf(3<<30)))
	want(t, "worse", x.looks(time.Second, full))
	want(t, "worse for long", x.looks(30*time.Second, full), "critical disk_low n2")
	want(t, "over", x.looks(time.Second, fine))
	want(t, "not over", x.looks(29*time.Second, full))
	want(t, "over again", x.looks(time.Second, fine))
	want(t, "over for long", x.looks(30*time.Second, fine), "over disk_low n2")
	if a := x.State().Alert(id); a.EndedAt == 0 || a.Severity != api.SeverityCritical {
		t.Errorf("it is %+v", a)
	}
	x.Must(t, fsm.AlertSilence{Alert: "disk_low", Until: fsm.Now() + 3_600_000, Reason: "a new disk comes"})
	x.looks(0, low)
	want(t, "silenced", x.looks(time.Minute, low), "new warning disk_low n2")
	want(t, "silenced still", x.looks(time.Minute, low))
	x.Must(t, fsm.AlertSilence{Alert: "disk_low"})
	want(t, "not silenced any more", x.looks(time.Second, low), "warning disk_low n2")
	want(t, "told", x.looks(time.Second, low))
	if x.State().OpenAlert("disk_low", "n2").Told != api.SeverityWarning {
		t.Error("nobody was told")
	}
}

// An alert that flaps for a day causes only a few notifications, whatever the interval.
func TestFlappingAlertNotifiesOnce(t *testing.T) {
	testtier.Slow(t)
	for _, every := range []time.Duration{40 * time.Second, 5 * time.Minute, 30 * time.Minute} {
		x := lead(atLevel6(t))
		told, since := 0, x.at
		for x.at.Sub(since) < 24*time.Hour {
			for _, free := range []int64{5 << 30, 50 << 30} {
				told += len(x.looks(0, diskOf(free)))
				told += len(x.looks(every, diskOf(free)))
			}
		}
		if told < 3 || told > 20 {
			t.Errorf("what changes every %s is told %d times", every, told)
		}
		x.looks(0, diskOf(50<<30))
		if x.looks(maxResolveDelay, diskOf(50<<30)); x.State().OpenAlert("disk_low", "n2") != nil {
			t.Errorf("what changed every %s is never over", every)
		}
	}
}

// Restarts in a crash loop back off, so the alert lasts until the project is healthy. Past events expire even if
// nothing is committed.
func TestARestartLoopLastsUntilTheProjectIsHealthy(t *testing.T) {
	l := atLevel6(t)
	id := l.active("hello", "n1", "n2")
	for range rules.Restarts {
		l.Must(t, fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "hello", Deployment: id, Reason: "its container has ended"})
		for r := range l.State().PendingRepairs("n1") {
			l.Must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: 1})
		}
	}
	l.Must(t, fsm.HealthNote{Deployment: id, Status: fsm.HealthDegraded, Reason: "it keeps falling"})
	x := lead(l)
	x.looks(0, nil)
	want(t, "it loops", x.looks(time.Minute, nil), "new warning project_degraded hello", "new warning restart_loop hello")
	late := func(o *View) { o.Now = o.State.LogTime + 2*fsm.Time(rules.RestartsWithin) }
	o := l.look()
	if late(&o); !cmp.Equal(kinds(o.Alerts()), []string{"warning project_degraded hello"}) {
		t.Errorf("long after there is %v", kinds(o.Alerts()))
	}
	x.looks(0, late)
	want(t, "it loops, more slowly", x.looks(time.Hour, late))
	l.Must(t, fsm.HealthNote{Deployment: id, Status: fsm.HealthHealthy})
	x.looks(0, late)
	want(t, "it is healthy", x.looks(time.Minute, late), "over project_degraded hello", "over restart_loop hello")
}

// A new leader leaves an alert unchanged until it has data about its subject.
func TestNewLeaderResolvesNothingUnobserved(t *testing.T) {
	l := atLevel6(t)
	running := fsm.NewID()
	l.Must(t, fsm.DeploymentCreate{ID: running, Project: "hello", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + fmt.Sprintf("%064d", 0), Format: "tar.gz", Size: 1}}, fsm.DeploymentStart{ID: running, Builder: "n1", Targets: []string{"n1"}})
	old := lead(l)
	trouble := func(o *View) {
		diskOf(5 << 30)(o)
		o.Group.Peers[1].LogStalled = true
		o.Leader.Clocks = map[string]fsm.Millis{"n2": 60_000, "n3": 0}
		o.Leader.States = &api.StateCheck{Index: 9, Differ: map[string]string{"n2": api.StateFound}}
		o.Stuck = []api.StuckDeployment{{Deployment: running, Project: "hello"}}
	}
	old.looks(0, trouble)
	all := []string{"clock_apart n2", "disk_low n2", "disk_slow n2", "state_differs n2", "stuck " + running}
	if got := old.looks(time.Minute, trouble); len(got) != len(all) {
		t.Fatalf("it notes %v", got)
	}
	next := lead(l)
	unsure := func(o *View) {
		delete(o.Leader.Nodes, "n2")
		o.Group.Peers[1].Reachable = false
		o.Leader.States = &api.StateCheck{}
	}
	next.looks(0, unsure)
	want(t, "nothing is known", next.looks(time.Minute, unsure))
	sure := func(o *View) {
		o.Leader.Clocks = map[string]fsm.Millis{"n2": 0, "n3": 0}
		o.Leader.States = &api.StateCheck{Index: 10}
	}
	next.looks(0, sure)
	want(t, "all but the deployment is known", next.looks(time.Minute, sure), "over "+all[0], "over "+all[1], "over "+all[2], "over "+all[3])
	next.looks(5*time.Minute, sure)
	want(t, "it has led for long", next.looks(time.Minute, sure), "over "+all[4])
}

func TestChangedNumbersDoNotUpdateAnAlert(t *testing.T) {
	for _, same := range [][2]string{{"draining for 12m0s, still 3", "draining for 2h0m0s, still 1"}, {"9.4 GiB free", "11 GiB free"}, {"takes 1.5s", "takes 312ms"}} {
		if plain(same[0]) != plain(same[1]) {
			t.Errorf("%q is not as %q", same[0], same[1])
		}
	}
	for _, other := range [][2]string{{"node n1", "node n2"}, {"blob 0ab", "blob 0cd"}, {"3 nodes", "3 blobs"}} {
		if plain(other[0]) == plain(other[1]) {
			t.Errorf("%q is as %q", other[0], other[1])
		}
	}
}

func TestThresholdsAreSettings(t *testing.T) {
	l := atLevel6(t)
	o := l.look()
	diskOf(20 << 30)(&o)
	if got := o.Alerts(); len(got) > 0 {
		t.Fatalf("by the defaults there is %v", kinds(got))
	}
	s := l.State().Settings()
	s.Alerts = fsm.AlertRules{DiskLow: 25, DiskLowBytes: 30 << 30}
	l.Must(t, fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: s})
	o.State = l.State()
	want(t, "with others", kinds(o.Alerts()), "warning disk_low n2")
}

// A container that the engine restarts within seconds is never degraded or unhealthy for a whole alerts.hold, and needs no repair.
func TestAFastCrashLoopRaisesAlerts(t *testing.T) {
	l := atLevel6(t)
	id, x := l.active("hello", "n1", "n2"), lead(l)
	var noted []string
	becomes := func(after time.Duration, status fsm.HealthStatus, reason string, restarts int) {
		t.Helper()
		l.Must(t, fsm.HealthNote{Deployment: id, Status: status, Instances: []fsm.InstanceNote{{Node: "n1", Status: status, Reason: reason, Restarts: restarts}}})
		noted = append(noted, x.looks(after, nil)...)
	}
	for restarts := 1; restarts <= 2; restarts++ {
		becomes(time.Minute, fsm.HealthUnhealthy, "container exited with code 3", restarts)
		becomes(time.Second, fsm.HealthHealthy, "", restarts)
	}
	want(t, "single crashes", noted)
	for i := range 4 {
		becomes(12*time.Second, fsm.HealthUnhealthy, fsm.CrashLoop, rules.Restarts+i)
		becomes(time.Second, fsm.HealthDegraded, fsm.CrashLoop, rules.Restarts+i)
	}
	want(t, "a crash loop", noted, "new critical project_unhealthy hello", "new warning restart_loop hello", "new warning project_degraded hello")
}

func TestDockersOwnDiskIsMonitored(t *testing.T) {
	x := lead(atLevel6(t))
	full := func(o *View) {
		n := o.Leader.Nodes["n2"]
		n.Disk = inventory.Disk{Free: 50 << 30, Total: 100 << 30, DockerFree: 5 << 30, DockerTotal: 100 << 30}
		o.Leader.Nodes["n2"] = n
	}
	x.looks(0, full)
	want(t, "after 30 s", x.looks(30*time.Second, full), "new warning disk_low n2")
	if message := x.State().OpenAlert("disk_low", "n2").Message; !strings.Contains(message, "Docker's images and volumes") {
		t.Errorf("the alert says %q", message)
	}
}

func TestADatabaseFailoverIsNotHeld(t *testing.T) {
	c := protected(t)
	s := c.State().Settings()
	s.Alerts.Hold = 2 * fsm.Millis(databaseFailedOverFor)
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: s})
	c.Fence()
	c.Promote("n2")
	want(t, "at once", lead(&log{t, c.Log}).looks(0, nil), "new warning database_failed_over shop/db")
}

func TestEachLossOfContainerDataIsNotifiedOnce(t *testing.T) {
	l := atLevel6(t)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectCreate{Name: "shop"}, fsm.ChannelSet{Name: "ops", Type: fsm.ChannelEmail, To: []string{"ops@example.org"}, Events: fsm.ChannelEvents})
	at := l.State().Project("shop").CreatedAt
	lost := []inventory.LostData{{Project: "shop", Paths: "/first", At: at}, {Project: "shop", Paths: "/second", At: at + 1}}
	reports := func(lost ...inventory.LostData) func(*View) {
		return func(o *View) {
			n := o.Leader.Nodes["n2"]
			n.Lost = lost
			o.Leader.Nodes["n2"] = n
		}
	}
	const name = " container_data_lost shop/n2"
	want(t, "the first", lead(l).looks(0, reports(lost[0])), "new critical"+name)
	want(t, "the second", lead(l).looks(0, reports(lost...)), "over"+name, "new critical"+name)
	x := lead(l)
	want(t, "a new leader", x.looks(0, reports(lost...)))
	want(t, "the first has expired", x.looks(time.Minute, reports(lost[1])), "critical"+name)
	var events []string
	for n := range l.State().Notices("ops") {
		if events = append(events, n.Event); len(events) == 3 && !regexp.MustCompile("/second.*/first").MatchString(n.Message) {
			t.Errorf("the second alert says %q", n.Message)
		}
	}
	want(t, "the notices", events, fsm.NoticeAlert, fsm.NoticeOver, fsm.NoticeAlert)
}

func TestALaterEventReplacesTheAlert(t *testing.T) { synctest.Test(t, testLaterEvent) }

func testLaterEvent(t *testing.T) {
	c, archived := protected(t), fsmtest.NewArchived(t, "orders", "users")
	archived.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "orders", Volume: "orders", Archive: "a", Timeline: 1, Time: 100},
		fsm.DatabaseBase{Service: "users", Volume: "users", Archive: "b", Timeline: 1, Time: 100})
	for name, tt := range map[string]struct {
		log   *log
		event func(i int)
	}{
		"database_failed_over shop/db": {&log{t, c.Log}, func(i int) {
			if c.Fence(); i == 1 {
				c.Must(t, fsm.DatabaseAcceptLoss{Group: c.Group().Ref(), Member: "m3"})
			}
			c.Promote([]string{"n2", "n3"}[i])
		}},
		"wal_replay_incomplete shop": {&log{t, archived}, func(i int) {
			replays := []fsm.Replay{{Volume: []string{"orders", "users"}[i], Until: 150, Error: "gap"}}
			archived.StartRecovery(t, "shop", replays[0].Volume)
			for r := archived.State().Project("shop").Restore; r.Active(); r, replays = archived.State().Project("shop").Restore, nil {
				archived.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase, Replays: replays})
			}
		}},
	} {
		tt.event(0)
		want(t, "the first", lead(tt.log).looks(0, nil), "new warning "+name)
		time.Sleep(time.Millisecond) // virtual time
		tt.event(1)
		want(t, "the second", lead(tt.log).looks(0, nil), "over "+name, "new warning "+name)
		want(t, "a new leader", lead(tt.log).looks(0, nil))
	}
}
