package reconcile

import (
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

var (
	failingContainer  = inventory.Container{State: "running", Health: fsm.HealthUnhealthy, AsSpec: true}
	startingContainer = inventory.Container{State: "running", Health: fsm.HealthStarting, AsSpec: true}
	healthyContainer  = inventory.Container{State: "running", Health: fsm.HealthHealthy, AsSpec: true}
	exitedContainer   = inventory.Container{State: "exited", Health: fsm.HealthUnhealthy, AsSpec: true}
)

// withFailingReplicas runs a test with a replica of blog on each node. All have used up their health check's retries.
func withFailingReplicas(t *testing.T, test func(s *stage, first string)) {
	onStage(t, nil, func(s *stage) {
		s.set(func() {
			for _, n := range []string{"n1", "n2", "n3"} {
				if err := s.engine(n, fsm.EngineDocker); err != nil {
					t.Fatal(err)
				}
			}
			s.must(s.app(fsm.SourceImage, "d1", "blog", 3))
			s.says.holdings = map[string][]inventory.Holding{}
		})
		pass(time.Second)
		s.set(func() { s.until("d1", fsm.PhaseActive) })
		for _, n := range []string{"n1", "n2", "n3"} {
			s.reportContainer(n, failingContainer)
		}
		pass(time.Minute)
		test(s, s.wantRestarts("at first", 1)[0])
	})
}

func (s *stage) reportContainer(node string, c inventory.Container) {
	s.set(func() {
		s.says.holdings[node] = []inventory.Holding{{Project: "blog", Deployment: s.id("d1"), Release: true, Current: true, Webroot: true,
			Server: c.Health != fsm.HealthUnhealthy, Container: &c}}
	})
	s.hints <- inventory.Hint{Node: node, Project: "blog"}
	pass(0)
}

// wantRestarts returns the nodes that have a pending restart.
func (s *stage) wantRestarts(when string, want int) (nodes []string) {
	s.t.Helper()
	for r := range s.f.State().Repairs() {
		if r.Kind == fsm.RepairRestart && r.State == fsm.StepPending {
			nodes = append(nodes, r.Node)
		}
	}
	if len(nodes) != want {
		s.t.Fatalf("%s, the replicas on %v are being restarted, want %d", when, nodes, want)
	}
	return nodes
}

func TestUnhealthyReplicasAreRestartedOneAtATime(t *testing.T) {
	withFailingReplicas(t, func(s *stage, first string) {
		s.reportContainer(first, startingContainer)
		s.runRepairs(first)
		pass(5 * time.Second)
		s.wantRestarts("while the first is starting", 0)
		s.reportContainer(first, healthyContainer)
		pass(15 * time.Second)
		second := s.wantRestarts("once the first is healthy", 1)[0]
		s.reportContainer(second, startingContainer)
		s.runRepairs(second)
		pass(35 * time.Second)
		s.wantRestarts("during the start period of the second", 0)
		pass(40 * time.Second)
		s.wantRestarts("after its start period", 1)
	})
}

func TestAnExitedReplicaDoesNotWaitForARestart(t *testing.T) {
	withFailingReplicas(t, func(s *stage, first string) {
		other := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[first]
		s.reportContainer(other, exitedContainer)
		if got := s.places(other); len(got) != 1 {
			t.Errorf("the repairs of the exited container are %+v", got)
		}
	})
}

func TestARestartThatCannotFinishDoesNotBlockOtherReplicas(t *testing.T) {
	for name, block := range map[string]func(s *stage, node string){
		"the node is unreachable": func(s *stage, node string) { s.set(func() { s.silent[node] = 10 * time.Second }) },
		"the restart keeps failing": func(s *stage, node string) {
			for r := range s.f.State().PendingRepairs(node) {
				for attempt := 1; r.Kind == fsm.RepairRestart && attempt <= manyAttempts; attempt++ {
					s.do(fsm.RepairReport{ID: r.ID, Node: node, Attempt: attempt, Failed: true, Message: "cannot stop the container"})
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFailingReplicas(t, func(s *stage, first string) {
				block(s, first)
				pass(2 * time.Minute)
				s.wantRestarts("later", 2)
			})
		})
	}
}

func TestEachServiceRestartsOneReplicaAtATime(t *testing.T) {
	s, services := newShop(t, fsm.DefaultSettings()), shopServices(1, 1)
	services[2].Spec.Replicas, services[3].Spec.Replicas = 3, 2
	s.queue(services, false)
	s.settle()
	o, replicas := Observation{Inventories: map[string]inventory.Report{}}, 0
	for _, d := range s.f.State().ActiveWorkloads(s.f.State().Project("shop")) {
		for _, x := range d.Instances {
			r := o.Inventories[x.Node]
			r.Holdings = append(r.Holdings, inventory.Holding{Project: "shop", Deployment: d.ID, Release: true, Current: true, Webroot: true, Container: &failingContainer})
			o.Inventories[x.Node] = r
			replicas++
		}
	}
	var restarted []string
	for _, b := range slices.Concat(s.pass(o), s.pass(o)) {
		if r, ok := b.(fsm.RepairOrder); ok && r.Repair == fsm.RepairRestart {
			restarted = append(restarted, s.f.State().Deployment(r.Deployment).Service)
		}
	}
	if slices.Sort(restarted); replicas != 6 || !slices.Equal(restarted, []string{"db", "web", "worker"}) {
		t.Errorf("of %d replicas, those of %v are restarted", replicas, restarted)
	}
}
