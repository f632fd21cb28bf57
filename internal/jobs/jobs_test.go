package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/reconcile"
)

var ref = fsm.JobRef{Project: "shop", Job: "report"}

// cluster is a state machine with one job, whose leader and nodes the test plays.
type cluster struct {
	*fsmtest.Log
	t          *testing.T
	engineDown []string
}

func newCluster(t *testing.T, job fsm.JobSpec, volumes ...fsm.Volume) cluster {
	t.Helper()
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	c := cluster{fsmtest.New(t, fsm.DefaultSettings(), nodes...), t, nil}
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	c.deploy(job, volumes...)
	return c
}

func (c cluster) deploy(job fsm.JobSpec, volumes ...fsm.Volume) {
	spec := fsm.DefaultSpec()
	job.Name, job.Command = ref.Job, []string{"report"}
	spec.Jobs, spec.Container.Volumes = []fsm.JobSpec{job}, volumes
	c.DeployImage(c.t, ref.Project, "n1", spec)
}

// deployCompose deploys a Compose application in which only the job mounts the volumes.
func (c cluster) deployCompose(volumes ...string) {
	c.DeployServices(c.t, ref.Project, "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v1"), fsmtest.Job(ref.Job, volumes...))
}

func hourly(s fsm.JobSchedule) fsm.JobSpec {
	s.Cron = "@hourly"
	return fsm.JobSpec{Schedules: []fsm.JobSchedule{s}}
}

func (c cluster) job() *fsm.Job { return c.State().Job(ref.Project, ref.Job) }

// decide returns the commands of a new leader whose clock shows the given time after a midnight.
func (c cluster) decide(clock string) []fsm.Body {
	d, err := time.ParseDuration(clock)
	if err != nil {
		c.t.Fatal(err)
	}
	commands, _ := new(planner).pass(c.State(), fsm.TimeOf(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).Add(d)), c.engineDown)
	return commands
}

// lead commits the decisions of a leader at each time, until it has none left.
func (c cluster) lead(clocks ...string) {
	c.t.Helper()
	for _, clock := range clocks {
		for commands := c.decide(clock); len(commands) > 0; commands = c.decide(clock) {
			c.Must(c.t, commands...)
		}
	}
}

// claim starts the next run.
func (c cluster) claim() fsm.JobClaim {
	c.t.Helper()
	r := c.job().Unfinished()
	claim := fsm.JobClaim{JobRef: ref, ID: r.ID, Node: r.Node, Deployment: r.Deployment, Container: fsm.NewID()}
	c.Must(c.t, claim)
	return claim
}

func report(claim fsm.JobClaim, status fsm.JobRunStatus) fsm.JobReport {
	return fsm.JobReport{JobRef: ref, ID: claim.ID, Node: claim.Node, Container: claim.Container, Status: status}
}

func (c cluster) finish(status fsm.JobRunStatus) {
	c.t.Helper()
	c.Must(c.t, report(c.claim(), status))
}

// want compares the runs, each as "<scheduled time> <status>[ x<count>][ on <node>]". Only unfinished runs show their node.
func (c cluster) want(want string) {
	c.t.Helper()
	var got []string
	for _, r := range c.job().Runs {
		text := r.ScheduledAt.Std().Format("15:04 ") + string(r.Status)
		if r.Count > 1 {
			text += fmt.Sprint(" x", r.Count)
		}
		if !r.Finished() && r.Node != "" {
			text += " on " + r.Node
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != want {
		c.t.Fatalf("the runs are\n%s\nwant\n%s", strings.Join(got, ", "), want)
	}
}

func (c cluster) rejects(code errs.Code, b fsm.Body) {
	c.t.Helper()
	if err := c.Try(b); errs.CodeOf(err) != code {
		c.t.Fatalf("%s: got %v, want %s", b.Kind(), err, code)
	}
}

func TestTwoLeadersStartOneRun(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}))
	c.lead("30m", "59m59.999s")
	c.want("")
	former := c.decide("1h")
	c.lead("1h2s")
	c.rejects(errs.StaleReport, former[0])
	c.want("01:00 pending on n1")
}

func TestSkewedClocks(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}))
	c.lead("30m", "1h")
	c.finish(fsm.JobSucceeded)
	c.lead("50m", "1h", "1h5m") // the next leader's clock is ten minutes behind
	c.want("01:00 succeeded")
	c.lead("2h10m") // and the clock of the one after it is ahead
	c.finish(fsm.JobSucceeded)
	c.lead("2h")
	c.want("01:00 succeeded, 02:00 succeeded")

	c.lead("240h") // a clock that is wrong by days does not stop the schedule once it is corrected
	c.finish(fsm.JobSucceeded)
	c.lead("2h30m", "3h")
	c.want("01:00 succeeded, 02:00 succeeded, 23:00 missed x237, 00:00 succeeded, 03:00 pending on n1")
}

func TestMissedRuns(t *testing.T) {
	for _, tt := range []struct {
		policy      fsm.MissedFires
		clock, want string
	}{
		{fsm.MissedFiresSkip, "1h59s", "01:00 pending on n1"},
		{fsm.MissedFiresSkip, "3h30m", "03:00 missed x3"},
		{"", "1h30m", "01:00 pending on n1"},
		{"", "3h30m", "02:00 missed x2, 03:00 pending on n1"},
		{"", "3h1s", "02:00 missed x2, 03:00 pending on n1"},
	} {
		c := newCluster(t, hourly(fsm.JobSchedule{MissedFires: tt.policy}))
		c.lead("30m", tt.clock)
		c.want(tt.want)
	}
}

func TestALongOutageDoesNotStopASchedule(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Schedules: []fsm.JobSchedule{{Cron: "* * * * *"}}})
	c.lead("30m", "240h30s")
	c.want("23:59 missed x10000, 00:00 pending on n1")
}

func TestANewScheduleDoesNotRunItsPastTimes(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Schedules: []fsm.JobSchedule{{Cron: "@daily"}}})
	c.lead("30m")
	c.deploy(hourly(fsm.JobSchedule{}))
	c.lead("5h30m", "6h")
	c.want("06:00 pending on n1")
}

func TestOverlappingRuns(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}))
	c.lead("30m", "1h")
	c.claim()
	c.lead("2h", "3h")
	c.want("01:00 running on n1, 03:00 skipped x2")
	c.rejects(errs.Conflict, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})

	c = newCluster(t, hourly(fsm.JobSchedule{Concurrency: fsm.ConcurrencyQueue}))
	c.lead("30m", "1h")
	first := c.claim()
	c.lead("2h", "3h")
	c.want("01:00 running on n1, 02:00 pending, 03:00 pending")
	c.Must(t, report(first, fsm.JobFailed), fsm.JobCancel{JobRef: ref, Number: 2})
	c.want("01:00 failed, 02:00 cancelled, 03:00 pending on n1")
}

func TestRetriesAndHistoryAreBounded(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Retries: 1})
	c.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	c.finish(fsm.JobFailed)
	c.finish(fsm.JobFailed)
	c.want("00:00 failed, 00:00 failed")
	for range fsm.KeepJobRuns {
		c.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
		c.finish(fsm.JobSucceeded)
	}
	if runs := c.job().Runs; len(runs) != fsm.KeepJobRuns || runs[0].Number != 3 {
		t.Errorf("%d runs are kept, from number %d", len(runs), runs[0].Number)
	}
}

func TestARetryAvoidsTheNodeOfTheFailedRun(t *testing.T) {
	for _, tt := range []struct {
		volumes []fsm.Volume
		other   fsm.NodeState
		want    string
	}{
		{nil, fsm.NodeReady, "n1 n2 n1"},
		{nil, fsm.NodeLost, "n1 n1 n1"},
		{[]fsm.Volume{{Name: "data", Path: "/data"}}, fsm.NodeReady, "n1 n1 n1"},
	} {
		c := newCluster(t, fsm.JobSpec{Retries: 2}, tt.volumes...)
		image := c.State().Deployment(c.job().Deployment).Artifact.Image
		c.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ImageDescribe{ID: image.ID})
		c.Must(t, fsm.NodeStatus{ID: "n2", State: tt.other}, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
		var nodes []string
		for range 3 {
			c.lead("0s")
			nodes = append(nodes, c.job().Unfinished().Node)
			c.finish(fsm.JobFailed)
		}
		if got := strings.Join(nodes, " "); got != tt.want {
			t.Errorf("%+v: the attempts ran on %s", tt, got)
		}
	}
}

func TestOnlyARunThatHasNotStartedMoves(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}))
	c.lead("30m", "1h")
	r := *c.job().Unfinished()
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	c.lead("1h")
	c.rejects(errs.StaleReport, fsm.JobClaim{JobRef: ref, ID: r.ID, Node: "n1", Deployment: r.Deployment, Container: "late"})
	claim := c.claim()
	c.want("01:00 running on n2")
	c.Must(t, claim)
	second := claim
	second.Container = "second"
	c.rejects(errs.StaleReport, second)

	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	c.lead("1h1m")
	c.want("01:00 unknown")
	c.Must(t, report(claim, fsm.JobSucceeded)) // the node is back
	c.want("01:00 succeeded")
}

func TestALostRunIsRetriedIfTheJobAllowsIt(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Retries: 1})
	c.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	lost := c.claim()
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	c.lead("0s")
	c.claim()
	c.want("00:00 unknown, 00:00 running on n2")
	c.rejects(errs.StaleReport, report(lost, fsm.JobSucceeded))
}

func TestARunOfALostNodeCanBeCancelled(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Retries: 1}, fsm.Volume{Name: "data", Path: "/data"})
	c.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	hung := c.claim()
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	c.lead("0s")
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, fsm.JobCancel{JobRef: ref, Number: 1})
	if !c.job().Runs[0].Cancelling {
		t.Error("the node is not ordered to stop the container")
	}
	c.Must(t, report(hung, fsm.JobCancelled))
	c.want("00:00 cancelled, 00:00 cancelled")
}

func TestARunAvoidsANodeWhoseEngineIsDown(t *testing.T) {
	for _, tt := range []struct {
		down    []string
		volumes []fsm.Volume
		want    string
	}{
		{[]string{"n1"}, nil, "n2"},
		{[]string{"n2", "n1"}, nil, "n1"},
		{[]string{"n1"}, []fsm.Volume{{Name: "data", Path: "/data"}}, "n1"},
	} {
		c := newCluster(t, hourly(fsm.JobSchedule{}), tt.volumes...)
		c.engineDown = tt.down
		c.lead("30m", "1h")
		c.want("01:00 pending on " + tt.want)
	}
}

func TestAJobWithVolumesWaitsForTheirNode(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}), fsm.Volume{Name: "data", Path: "/data"})
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	c.lead("30m", "1h")
	c.want("01:00 pending")
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	c.lead("1h5m")
	c.want("01:00 pending on n1")
}

func TestARunWaitsForARestoreOfItsVolumes(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{})
	c.deployCompose("dumps")
	c.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	c.finish(fsm.JobSucceeded)
	c.Must(t, fsm.SnapshotCreate{Project: ref.Project})
	restore := fsm.RestoreReport{Project: ref.Project, ID: fsm.NewID(), Phase: fsm.RestoreVerifying}
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot(ref.Project, 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)},
		fsm.RestoreStart{ID: restore.ID, Project: ref.Project, Snapshot: 1}, fsm.JobStart{JobRef: ref, ID: fsm.NewID()}, restore)
	r := c.job().Unfinished()
	c.rejects(errs.StaleReport, fsm.JobClaim{JobRef: ref, ID: r.ID, Node: "n1", Deployment: r.Deployment, Container: "late"})
	c.lead("0s")
	c.want("00:00 succeeded, 00:00 pending")
	restore.Phase, restore.Error = fsm.RestoreStopping, "disk full"
	c.Must(t, restore)
	c.lead("0s")
	c.want("00:00 succeeded, 00:00 pending on n1")
}

func TestAVolumeThatOnlyAJobMountsIsInUse(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{})
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.deployCompose("dumps")
	c.Must(t, c.StartRun(t, ref.Project, ref.Job))
	want := func(needed, mounted bool) {
		t.Helper()
		s := c.State()
		if n, m := s.VolumeInUse(ref.Project, "dumps"), s.VolumeMounted(ref.Project, s.Project(ref.Project).Volumes[0]); n != needed || m != mounted {
			t.Errorf("in use: %t, mounted: %t; want %t, %t", n, m, needed, mounted)
		}
	}
	want(true, true)
	remove := fsm.VolumeDelete{Project: ref.Project, Name: "dumps"}
	c.rejects(errs.Conflict, remove)
	c.rejects(errs.Conflict, fsm.VolumeDelete{Project: ref.Project, Name: "dumps", Node: "n1"})
	c.Must(t, fsm.ProjectStop{Project: ref.Project, Services: []string{ref.Job}})
	want(true, false)
	if _, err := remove.Select(c.State()); err != nil {
		t.Errorf("the volume of a stopped job cannot be deleted: %v", err)
	}
	c.DeployServices(t, ref.Project, "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v2"))
	want(false, false)
}

func TestAVolumeThatOnlyAOneShotServiceMountsIsInUse(t *testing.T) {
	l := fsmtest.NewReplicated(t, 1)
	seed := fsmtest.Job("seed", "state")
	seed.Spec.Jobs = nil
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), seed, fsmtest.Service("web", "v1"))
	if s := l.State(); !s.VolumeInUse("shop", "state") || !s.VolumeMounted("shop", s.Project("shop").Volumes[0]) {
		t.Error("the volume counts as unused")
	}
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v1"))
	if l.State().VolumeInUse("shop", "state") {
		t.Error("the volume is in use without its service")
	}
}

func TestAFirstRunUsesTheNodeOfAStartingService(t *testing.T) {
	l, report, files := fsmtest.NewReplicated(t, 2), fsmtest.Job("report", "files"), fsmtest.Service("files", "v1")
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), report, fsmtest.Service("web", "v1"))
	files.Spec.Container.Volumes = report.Spec.Container.Volumes
	node := ""
	l.RunOn(t, l.Create(), "n1", func(*fsm.Deployment) []string { return []string{"n2"} }, func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Service == "" && w.Phase == fsm.PhaseBuilding {
			r.Artifact, r.Services = nil, []fsm.Service{files, report, fsmtest.Service("web", "v1")}
		}
		if w.Service == "files" && w.Phase == fsm.PhaseHealthCheck {
			node = l.State().JobNode(l.State().Job("shop", "report"), "")
		}
	})
	if node != "n2" {
		t.Errorf("the job would run on %q", node)
	}
}

func TestTheFirstRunCreatesItsVolumeOnAnAvailableNode(t *testing.T) {
	for _, unavailable := range []fsm.Body{fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeDrain{ID: "n1"}} {
		c := newCluster(t, fsm.JobSpec{})
		c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		c.deployCompose("dumps")
		c.Must(t, unavailable, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
		c.lead("0s")
		c.want("00:00 pending on n2")
		c.finish(fsm.JobSucceeded)
		c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, fsm.NodeDrain{ID: "n1", Undrain: true},
			fsm.NodeStatus{ID: "n2", State: fsm.NodeLost}, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
		c.lead("0s")
		c.want("00:00 succeeded, 00:00 pending")
	}
}

func TestARunWaitsForItsVolumeFromABackup(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{})
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.deployCompose("dumps")
	c.Must(t, c.StartRun(t, ref.Project, ref.Job))
	data := fsm.KeptVolumes{Digest: "sha256:" + strings.Repeat("a", 64), Size: 1, Names: []string{"dumps"}, From: "n1", Holder: "n2"}
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"}, fsm.VolumesKeep{Project: ref.Project, Kept: []fsm.KeptVolumes{data}})
	if node := c.State().JobNode(c.job(), "n2"); node != "" {
		t.Errorf("the job would run on %s", node)
	}
}

func TestAnOldJobConnectsToTheNewServicesOnceTheyAreLive(t *testing.T) {
	l := fsmtest.NewReplicated(t, 1)
	first := l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"), fsmtest.Job("report"))
	job := fsmtest.Job("report")
	job.Input = "v2"
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "2"), job)
	peers := l.State().View(l.State().Deployment(fsm.ChildID(first, "report")))
	if i := slices.IndexFunc(peers, func(p fsm.Peer) bool { return p.Name == "web" }); i < 0 || peers[i].Workload.Number != 2 {
		t.Errorf("the job sees %+v", peers)
	}
}

// restoreUntilStart restores the project's volumes across 01:00. It returns the ID of the queued deployment that starts the
// project again.
func (c cluster) restoreUntilStart() string {
	c.lead("30m")
	c.Must(c.t, fsm.SnapshotCreate{Project: ref.Project})
	all := c.State().VolumeSnapshots(ref.Project)
	v, id := all[len(all)-1], fsm.NewID()
	c.Must(c.t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.RestoreStart{ID: id, Project: ref.Project, Snapshot: v.Number})
	for _, phase := range []fsm.RestorePhase{fsm.RestoreVerifying, fsm.RestoreStopping, fsm.RestoreWriting} {
		c.Must(c.t, fsm.RestoreReport{Project: ref.Project, ID: id, Phase: phase})
		c.lead("1h")
	}
	return id
}

func TestARunWaitsWhileARestoreStopsTheProject(t *testing.T) {
	data := fsm.Volume{Name: "data", Path: "/data"}
	for _, compose := range []bool{false, true} {
		c := newCluster(t, hourly(fsm.JobSchedule{}), data)
		if compose {
			web, job := fsmtest.Service("web", "v1"), fsmtest.Job(ref.Job)
			web.Spec.Container.Volumes, job.Spec.Jobs[0].Schedules = []fsm.Volume{data}, c.job().Spec.Schedules
			c.DeployServices(t, ref.Project, "n1", fsm.DefaultSpec(), web, job)
		}
		c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		start := c.restoreUntilStart()
		c.want("01:00 pending")
		c.Must(t, fsm.DeploymentStart{ID: start, Builder: "n1", Targets: []string{"n1"}})
		c.lead("1h1m")
		c.want("01:00 pending")
		if compose {
			c.FinishServices(t, start)
		} else {
			c.FinishImage(t, start, "n1")
		}
		c.lead("1h2m")
		c.want("01:00 pending on n1")
		c.Must(t, fsm.ProjectStop{Project: ref.Project})
		c.lead("1h3m")
		c.want("01:00 cancelled")
	}
}

func TestARestoreKeepsNoRunsOfAProjectThatStaysStopped(t *testing.T) {
	data := fsm.Volume{Name: "data", Path: "/data"}
	c := newCluster(t, hourly(fsm.JobSchedule{}), data)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectStop{Project: ref.Project})
	c.restoreUntilStart()
	c.want("")

	c = newCluster(t, hourly(fsm.JobSchedule{}), data)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.Must(t, fsm.DeploymentCancel{ID: c.restoreUntilStart()})
	c.lead("1h1m")
	c.want("01:00 cancelled")

	c = newCluster(t, hourly(fsm.JobSchedule{}), data) // Level8 treats it like any other stop
	c.restoreUntilStart()
	c.want("")
}

func TestARedeployLetsARunFinish(t *testing.T) {
	job := hourly(fsm.JobSchedule{Concurrency: fsm.ConcurrencyQueue})
	c := newCluster(t, job)
	c.lead("30m", "1h")
	old := c.claim()
	c.lead("2h")
	c.deploy(job)
	collect := fsm.DeploymentCollect{ID: old.Deployment}
	c.rejects(errs.Conflict, collect)
	c.Must(t, report(old, fsm.JobSucceeded), collect)
	next := c.claim()
	if live := c.State().Project(ref.Project).Active; next.Deployment != live {
		t.Errorf("the queued run uses %s, and %s is live", next.Deployment, live)
	}

	c.DeployImage(t, ref.Project, "n1", fsm.DefaultSpec())
	c.lead("3h")
	c.want("01:00 succeeded, 02:00 running on n1")
	if c.Must(t, report(next, fsm.JobSucceeded)); c.job() != nil {
		t.Error("the removed job outlives its last run")
	}
}

func TestRollbackRestoresTheJobsOfAComposeApplication(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{})
	job := fsmtest.Service(ref.Job, "v1")
	job.OneShot, job.Spec.Jobs = true, []fsm.JobSpec{hourly(fsm.JobSchedule{})}
	job.Spec.Jobs[0].Name = ref.Job
	job.Spec.Container.Compose = &fsm.Compose{Worker: true, Restart: fsm.RestartNo}
	first := c.DeployServices(t, ref.Project, "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v1"), job)
	child := c.job().Deployment
	if n := c.State().TaskCount(c.State().Deployment(child)); n != 0 {
		t.Errorf("the deployment runs the job %d times", n)
	}
	if c.DeployServices(t, ref.Project, "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v2")); c.job() != nil {
		t.Fatal("the job was not removed")
	}
	id := fsm.NewID()
	c.Must(t, fsm.DeploymentRollback{ID: id, Project: ref.Project, Target: first}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	c.FinishServices(t, id)
	c.lead("30m", "1h")
	if claim := c.claim(); claim.Deployment != child {
		t.Errorf("the run uses %s, want %s", claim.Deployment, child)
	}
}

func TestAStoppedProjectRunsNoJobs(t *testing.T) {
	job := hourly(fsm.JobSchedule{})
	c := newCluster(t, job)
	c.lead("30m", "1h")
	c.Must(t, fsm.ProjectStop{Project: ref.Project})
	c.rejects(errs.Conflict, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	c.lead("1h", "2h")
	c.deploy(job) // starts the project
	c.lead("2h30m", "3h")
	c.want("01:00 cancelled, 03:00 pending on n1")
}

func TestARestoredProjectKeepsItsJobsStopped(t *testing.T) {
	for name, stop := range map[string]struct{ job, project bool }{"neither": {}, "job": {job: true}, "project": {project: true}} {
		job := hourly(fsm.JobSchedule{})
		c := newCluster(t, job)
		if c.Must(t, fsm.ClusterLevel{Level: fsm.Level9}); stop.job {
			c.Must(t, fsm.ProjectStop{Project: ref.Project, Services: []string{ref.Job}})
		}
		b, err := c.State().ExportProject(ref.Project)
		if err != nil {
			t.Fatal(err)
		}
		if b.ID, b.Project.Name = fsm.NewID(), "copy"; stop.project {
			b.Stop()
		}
		c.Must(t, b)
		if err := c.Try(fsm.JobStart{Project: "copy", Job: ref.Job, ID: fsm.NewID()}); (err != nil) != (stop.job || stop.project) {
			t.Errorf("%s stopped: starting the job returns %v", name, err)
		}
	}
}

func TestStoppedJobStartsNoRuns(t *testing.T) {
	job := hourly(fsm.JobSchedule{})
	c := newCluster(t, job)
	stop := fsm.ProjectStop{Project: ref.Project, Services: []string{ref.Job}}
	c.rejects(errs.NotFound, stop)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.lead("30m", "1h")
	c.rejects(errs.NotFound, fsm.ProjectStop{Project: ref.Project, Services: []string{ref.Job, "unknown"}})
	c.want("01:00 pending on n1")
	if c.Must(t, stop); c.State().Project(ref.Project).Stopped() {
		t.Fatal("stopping the job stopped the project")
	}
	c.rejects(errs.Conflict, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	c.deploy(job)
	c.Must(t, fsm.ProjectStart{ID: fsm.NewID(), Project: ref.Project, Services: []string{"web"}})
	c.rejects(errs.NotFound, fsm.ProjectStart{ID: fsm.NewID(), Project: ref.Project, Services: []string{ref.Job, "unknown"}})
	c.lead("1h", "2h")
	c.want("01:00 cancelled")
	c.Must(t, fsm.ProjectStart{ID: fsm.NewID(), Project: ref.Project, Services: []string{ref.Job}})
	c.lead("2h30m", "3h")
	c.want("01:00 cancelled, 03:00 pending on n1")
}

func TestAPreviewHasNoJobs(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}))
	before, id := c.job(), fsm.NewID()
	live := c.State().Deployment(before.Deployment)
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: ref.Project, Preview: true, Spec: live.Spec, Source: live.Source},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	c.FinishImage(t, id, "n1")
	if status := c.State().Deployment(id).Status; status != fsm.StatusPreview || c.job() != before {
		t.Errorf("the preview is %s, and the job is %+v", status, c.job())
	}
}

func TestNothingIsRepeatedAfterARestore(t *testing.T) {
	job := hourly(fsm.JobSchedule{Concurrency: fsm.ConcurrencyQueue})
	job.Retries = 3
	c := newCluster(t, job)
	c.lead("30m", "1h")
	c.claim()
	c.lead("2h")
	c.Must(t, fsm.JobsReset{})
	c.lead("5h30m", "6h")
	c.want("01:00 unknown, 02:00 cancelled, 06:00 pending on n1")
}

func TestSchedulerRecoversFromFaults(t *testing.T) {
	for _, point := range []string{"jobs.trigger.before", "jobs.trigger.after"} {
		dir := t.TempDir()
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) { // the clock starts at midnight
			c := newCluster(t, hourly(fsm.JobSchedule{Concurrency: fsm.ConcurrencyQueue}))
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour+time.Millisecond)
			defer cancel()
			s := Scheduler{Node: "n1", State: c.State, Changed: c.Changed, Propose: c.Propose, EngineDown: func() []string { return nil }, Logger: slog.New(slog.DiscardHandler)}
			s.Lead(ctx, 1)
			c.want("01:00 pending on n1, 02:00 pending")
		})
		if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
			t.Error(err)
		}
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
}

func TestAFailoverEndsTheRunOnTheOldVolume(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Retries: 1}, fsm.Volume{Name: "data", Path: "/data"})
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.SnapshotCreate{Project: ref.Project}, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	snapshot, claim, id := c.State().VolumeSnapshot(ref.Project, 1).Ref(), c.claim(), fsm.NewID()
	c.Must(t, fsm.SnapshotReport{Ref: snapshot, Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: snapshot, Node: "n2"},
		fsm.NodeStatus{ID: "n1", State: fsm.NodeAway}, fsm.FailoverStart{ID: id, Project: ref.Project, From: "n1", To: "n2"}, fsm.FailoverReport{Project: ref.Project, ID: id})
	c.rejects(errs.StaleReport, report(claim, fsm.JobSucceeded))
	c.lead("0s")
	c.want("00:00 unknown, 00:00 pending on n2")
}

func TestAJobStaysWithTheOriginalData(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{})
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	spec := c.State().ActiveOf(c.State().Project(ref.Project)).Spec
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	c.DeployImage(t, ref.Project, "n2", spec)
	spec.Replicas, spec.Container.Overlap = 2, true
	c.DeployReplicas(t, ref.Project, spec, "n1", "n2")
	c.Must(t, fsm.JobStart{JobRef: ref, ID: fsm.NewID()})
	c.lead("0s")
	c.want("00:00 pending on n2")
}

func TestAClockThatIsHoursBehindRepeatsNoRun(t *testing.T) {
	c := newCluster(t, fsm.JobSpec{Schedules: []fsm.JobSchedule{{Cron: "0 3 * * *"}}})
	c.lead("30m", "3h")
	c.finish(fsm.JobSucceeded)
	c.lead("-1h", "4h")
	c.want("03:00 succeeded")
}

func TestARunWaitsWhileItsVolumeIsMigrated(t *testing.T) {
	data := fsm.Volume{Name: "data", Path: "/data"}
	c := newCluster(t, hourly(fsm.JobSchedule{}), data)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c.lead("30m")
	live := c.State().Deployment(c.job().Deployment)
	next := fsm.DeploymentCreate{ID: fsm.NewID(), Project: ref.Project, Spec: live.Spec, Source: live.Source}
	next.Spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	c.Must(t, next)
	c.Run(t, next.ID, "n1", func(d *fsm.Deployment, _ *fsm.StepReport) {
		if d.Phase == fsm.PhaseCopyingFiles {
			c.lead("1h")
			c.want("01:00 pending")
		}
	})
	c.lead("1h")
	if c.want("01:00 pending on n1"); c.job().Unfinished().Deployment != next.ID {
		t.Errorf("the run is %+v", c.job().Unfinished())
	}
}

func TestALeavingNodeStaysUntilItsRunEnds(t *testing.T) {
	c := newCluster(t, hourly(fsm.JobSchedule{}))
	c.lead("0h30m", "1h")
	claim := c.claim()
	c.Must(t, fsm.NodeRemove{ID: claim.Node}, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway}) // no node can take the replica
	leaves := func() bool {
		o := reconcile.Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 10 * time.Second}, Leaving: map[string]time.Duration{claim.Node: time.Hour}}
		return slices.Contains(reconcile.Plan(c.State(), o), fsm.Body(fsm.NodeLeft{ID: claim.Node}))
	}
	if leaves() {
		t.Error("the node leaves during a run")
	}
	for _, end := range []fsm.Body{fsm.JobCancel{JobRef: ref, Number: c.job().Run(claim.ID).Number}, report(claim, fsm.JobSucceeded)} {
		if c.Must(t, end); !leaves() {
			t.Errorf("the node stays after %s", end.Kind())
		}
	}
}
