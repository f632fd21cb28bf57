package fsm

import (
	"testing"
)

// processes returns the services of a Procfile with a worker.
func processes(volumes ...Volume) (all []Service) {
	for _, name := range []string{"web", "worker"} {
		s := Service{ServiceConfig: ServiceConfig{Name: name}, Spec: DefaultSpec(), Input: "1"}
		s.Spec.Replicas, s.Spec.Build.Auto, s.Spec.Container.Volumes = 1, true, volumes
		all = append(all, s)
	}
	all[0].Routes = []Route{{}}
	return all
}

func TestAddingAWorkerKeepsTheReplicaCount(t *testing.T) {
	for level, want := range map[Level]Replicas{Level8: 1, Level9: 3} {
		m := atLevel(t, level)
		m.serve(imageOfShop(1), "n1")
		m.operate(2, configure(2, scaleTo("", 3)))
		for n := 3; n <= 4; n++ {
			m.finishAllRepairs()
			d := m.deployment(m.deployServices(n, processes()))
			if web, worker := m.state().ReplicasOf(d, "web"), m.state().ReplicasOf(d, "worker"); web != want || worker != 1 {
				t.Errorf("level %d, #%d: web has %d replicas and worker %d", level, n, web, worker)
			}
		}
	}
}
