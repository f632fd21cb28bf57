package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/reconcile/placement"
)

// A service with volumes returns with its data after its node was lost for a while. In the meantime, no other node
// starts it with empty volumes, and a new deployment fails with the reason.
func TestAServiceWithVolumesWaitsForItsNode(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.engines(nil)
		deploy := func(name string) {
			s.set(func() {
				b := s.app(fsm.SourceImage, name, "db", 1)
				b.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
				s.must(b)
			})
			pass(time.Second)
		}
		s.set(func() {
			for _, n := range []string{"n1", "n2", "n3"} {
				if err := s.engine(n, fsm.EngineDocker); err != nil {
					t.Fatal(err)
				}
			}
		})
		deploy("d1")
		s.set(func() { s.until("d1", fsm.PhaseActive) })
		pass(time.Minute)
		at := s.servedBy("d1")

		s.hush(at[0], 10*time.Second)
		deploy("d2")
		if d := s.deployment("d2"); d.Status != fsm.StatusQueued {
			t.Fatalf("its node is away for a moment, and the next version is %s on %v", d.Status, d.Targets)
		}
		s.hush(at[0], time.Minute)
		pass(10 * time.Minute)
		placed := 0
		for _, n := range []string{"n1", "n2", "n3"} {
			if n != at[0] {
				placed += s.runRepairs(n)
			}
		}
		if placed != 0 || !slices.Equal(s.servedBy("d1"), at) {
			t.Errorf("its node is lost: %d orders, and it is served by %v", placed, s.servedBy("d1"))
		}
		if h := s.health("db"); h.Status != fsm.HealthUnhealthy || !strings.Contains(h.Reason, "kontiki node failover "+at[0]) {
			t.Errorf("the project is %s: %s", h.Status, h.Reason)
		}
		if f := s.deployment("d2").Failure; f == nil || f.Code != errs.NodeLost || f.Node != at[0] || !strings.Contains(f.Hint, "restart the node") {
			t.Errorf("the next version: %+v", f)
		}

		s.hush(at[0], 0)
		pass(2 * time.Minute)
		if h := s.health("db"); h.Status != fsm.HealthHealthy || !slices.Equal(s.servedBy("d1"), at) {
			t.Errorf("its node is back: the project is %s (%s) on %v", h.Status, h.Reason, s.servedBy("d1"))
		}
		deploy("d3")
		if d := s.deployment("d3"); !slices.Equal(d.Targets, at) {
			t.Errorf("the version after that is %s on %v, and its volumes are on %v", d.Status, d.Targets, at)
		}
	})
}

func TestScalingDownKeepsTheOriginalData(t *testing.T) {
	for _, first := range []string{"n1", "n2", "n3"} {
		l := fsmtest.NewReplicated(t, 3)
		spec := fsm.DefaultSpec()
		spec.Replicas, spec.Container.Overlap, spec.Container.Volumes = 1, true, []fsm.Volume{{Name: "data", Path: "/data"}}
		l.DeployImage(t, "db", first, spec)
		spec.Replicas = 3
		l.DeployReplicas(t, "db", spec, "n1", "n2", "n3")
		place := func(replicas fsm.Replicas) []string {
			t.Helper()
			id := fsm.NewID()
			spec.Replicas = replicas
			l.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Spec: spec, Source: l.State().ActiveOf(l.State().Project("db")).Source})
			placed, err := placement.New(l.State(), nil).Place(l.State().Deployment(id))
			if err != nil {
				t.Fatal(err)
			}
			if other := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == first }); replicas == 1 && !l.State().Parted(l.State().Deployment(id), other...) {
				t.Errorf("the only replica could be reassigned from %s", first)
			}
			return placed[id].Nodes
		}
		for _, replicas := range []fsm.Replicas{1, 2} {
			if nodes := place(replicas); len(nodes) != int(replicas) || !slices.Contains(nodes, first) {
				t.Errorf("%d replicas run on %v, but the original data is on %s", replicas, nodes, first)
			}
		}
		l.Must(t, fsm.NodeStatus{ID: first, State: fsm.NodeAway})
		if nodes := place(1); !slices.Equal(nodes, []string{first}) {
			t.Errorf("while %s is away, one replica runs on %v", first, nodes)
		}
		draft := &fsm.Deployment{Project: "db", Spec: spec, Source: l.State().ActiveOf(l.State().Project("db")).Source}
		if certain, _ := placement.Predict(l.State(), nil, draft); !slices.Equal(certain, []string{first}) {
			t.Errorf("while %s is away, the plan names %v", first, certain)
		}
		if nodes := place(3); nodes != nil {
			t.Errorf("while %s is away, three replicas run on %v", first, nodes)
		}
	}
}
