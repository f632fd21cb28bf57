package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

// processes returns the services of a Procfile with a worker.
func processes(volumes ...Volume) (all []Service) {
	for _, name := range []string{"web", "worker"} {
		s := Service{Name: name, Spec: DefaultSpec(), Input: "1"}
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

func TestProcessesWithAVolumeCanBePreviewed(t *testing.T) {
	volume := Volume{Name: "data", Path: "/data"}
	preview := func(n int) DeploymentCreate {
		b := creation(n, "shop")
		b.Preview, b.Spec.Container.Volumes = true, []Volume{volume}
		return b
	}
	m := atLevel(t, Level8)
	m.deployServices(1, processes(volume))
	m.finishAllRepairs()
	m.refuse(errs.Invalid, preview(2))
	m.ok(ClusterLevel{Level: Level9})
	id := m.declare(preview(2), processes(volume)[:1])
	m.runServices(id)
	if got := mounts(m.member(id, "web")); m.deployment(id).Status != StatusPreview || got != "preview.2.data:/data" || len(m.member(nth(1), "web").Instances) != 1 {
		t.Errorf("the preview is %s, and mounts %s", m.deployment(id).Status, got)
	}

	single := m.begin(preview(3), "n1")
	m.until(single, PhaseBuilding)
	m.ok(m.report(single, "n1"))
	if d := m.deployment(single); d.Failure == nil || !strings.Contains(d.Failure.Message, "overlap") {
		t.Errorf("a single container's preview is %s: %+v", d.Status, d.Failure)
	}
}

func TestTheHintForScalingAProcessNamesTheProjectFile(t *testing.T) {
	for level, want := range map[Level]string{Level8: "compose file", Level9: "overlap: true in kontiki.yaml"} {
		m := atLevel(t, level)
		id := m.deployServices(1, processes(Volume{Name: "data", Path: "/data"}))
		if hint := errs.From(m.state().checkScale(m.member(id, "worker"), 2)).Hint; !strings.Contains(hint, want) {
			t.Errorf("at level %d, the hint is %s", level, hint)
		}
	}
}
