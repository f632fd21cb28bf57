package monitor

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

func TestFailoverAlerts(t *testing.T) {
	const minute = 60_000
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every, spec.Failover.MaxLoss = []fsm.Volume{{Name: "data", Path: "/data"}}, minute, 2*minute
	log.DeployImage(t, "db", "n1", spec)
	now := log.State().LogTime
	leader := &api.LeaderStatus{}
	want := func(after fsm.Time, kind, text string) {
		t.Helper()
		var kinds, texts string
		for _, a := range (View{State: log.State(), Leader: leader, Now: now + after}).failoverAlerts() {
			kinds, texts = kinds+a.Kind, texts+a.Message+a.Hint
		}
		if kinds != kind || !strings.Contains(texts, text) {
			t.Errorf("got %q (%s), want %q (%s)", kinds, texts, kind, text)
		}
	}
	commit := func(after fsm.Time, b fsm.Body) {
		t.Helper()
		now += after
		cmd := fsm.NewCommand(b, "test")
		cmd.Time = now
		if r := log.Append(cmd)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	renew := func(after fsm.Time) {
		commit(after, fsm.LeaseRenew{Node: "n1", Projects: log.State().WantedLeases("n1"), Seen: log.State().Lease("n1").ModifyIndex})
	}
	snapshot := func(number uint64) {
		commit(0, fsm.SnapshotCreate{Project: "db"})
		ref := log.State().VolumeSnapshot("db", number).Ref()
		commit(0, fsm.SnapshotReport{Ref: ref, Sizes: map[string]int64{"data": 2 << 30}, Root: aDigest})
		commit(0, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
	}
	want(minute, "", "")
	want(3*minute, "failover_unavailable", "no other node has a snapshot")
	snapshot(1)
	want(3*minute, "failover_unavailable", "does not hold the project's failover lease")
	renew(3 * minute)
	want(0, "failover_unavailable", "exceeds max_loss (2m")
	want(minute, "failover_blocked", "kontiki node failover n1 db")
	snapshot(2)
	want(0, "", "")
	want(minute, "", "")
	small := api.NodeSummary{Disk: inventory.Disk{Free: 1 << 30, Total: 9 << 30}}
	leader.Nodes = map[string]api.NodeSummary{"n2": small, "n3": {Disk: inventory.Disk{Free: 8 << 30, Total: 9 << 30, DockerFree: 1 << 30, DockerTotal: 9 << 30}}}
	want(0, "failover_unavailable", "enough free disk space")
	leader.Nodes["n3"] = api.NodeSummary{Disk: inventory.Disk{Free: 3 << 30, Total: 9 << 30}}
	want(0, "", "")

	lostHint := func() string { return View{State: log.State()}.lostHint("n1") }
	if !strings.Contains(lostHint(), "kontiki node failover n1") {
		t.Errorf("the hint for the lost node is %q", lostHint())
	}

	var watch Watch
	id, raised := "", false
	now += minute
	for range 3 { // no pause between attempts is as long as alerts.hold
		if id != "" {
			commit(0, fsm.FailoverReport{Project: "db", ID: id, Error: "Docker did not respond"})
		}
		for second := range 25 {
			if now += 1000; second == 20 {
				id = fsm.NewID()
				commit(0, fsm.FailoverStart{ID: id, Project: "db", From: "n1", To: "n2", Expired: log.State().Lease("n1").RenewIndex})
			}
			for _, n := range watch.Evaluate(View{State: log.State(), Leader: leader, Now: now}, now.Std()) {
				raised = raised || n.Kind == "failover_blocked"
			}
		}
	}
	if !raised {
		t.Error("a failover that keeps failing raises no alert")
	}
	want(31*minute, "failover_blocked", "has not finished")
	commit(0, fsm.FailoverReport{Project: "db", ID: id})
	want(0, "failed_over", "to node n2")
	if strings.Contains(lostHint(), "failover") {
		t.Errorf("after the failover, the hint for the lost node is %q", lostHint())
	}
}

func TestFailoverIsUnavailableWithSeveralReplicas(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Overlap = true
	spec.Replicas, spec.Container.Volumes, spec.Snapshots.Every, spec.Failover.MaxLoss = 2, []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000, 120_000
	log.DeployReplicas(t, "db", spec, "n1", "n2")
	if got := (View{State: log.State()}).failoverAlerts(); len(got) != 1 || !strings.Contains(got[0].Message, "each of its replicas") {
		t.Errorf("got %+v", got)
	}
}

func TestAWarningDoesNotHideTheBlockedFailoverOfAnotherNode(t *testing.T) {
	log := fsmtest.NewReplicated(t, 3)
	spec := fsm.DefaultSpec()
	spec.Snapshots.Every, spec.Failover.MaxLoss = 60_000, 120_000
	var services []fsm.Service
	for _, name := range []string{"n1", "n2"} {
		s := fsmtest.Service(name, "1")
		s.Spec.Container.Volumes = []fsm.Volume{{Name: name, Path: "/data"}}
		services = append(services, s)
	}
	id := fsm.NewID()
	log.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceUpload, Digest: aDigest, Size: 5, Format: "tar"}})
	log.RunOn(t, id, "n1", func(w *fsm.Deployment) []string { return []string{w.Service} }, func(w *fsm.Deployment, r *fsm.StepReport) {
		if reports := fsmtest.ServiceReports(w, services); len(reports) > 0 {
			*r = reports[0]
		}
	})
	log.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	var kinds []string
	for _, a := range (View{State: log.State(), Now: log.State().LogTime + 600_000}).failoverAlerts() {
		kinds = append(kinds, a.Kind)
	}
	if got := strings.Join(kinds, " "); got != "failover_unavailable failover_blocked" {
		t.Errorf("the alerts are %q", got)
	}
}
