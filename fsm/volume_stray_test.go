package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestAStrayVolumeIsRecordedUnlessOtherDataTakesPrecedence(t *testing.T) {
	stray := VolumeStray{Project: "blog", Name: "data", Node: "n2"}
	wantStale := func(m *machine, generation uint64) {
		t.Helper()
		p := m.state().Project("blog")
		if !m.state().HasVolumeData("blog", "data", "n2", generation) || p.volume("data", "n2") >= 0 || p.VolumeGeneration("data", "n2") == generation {
			t.Errorf("generation %d is not stale: %+v", generation, p)
		}
	}

	m := forTrash(t)
	m.ok(ProjectCreate{Name: "blog"})
	late := stray
	late.ProjectIndex = m.state().Project("blog").CreateIndex
	m.ok(ProjectDelete{Name: "blog"})
	m.ok(ProjectCreate{Name: "blog"})
	m.refuse(errs.StaleReport, late)
	m.ok(stray)
	m.wantVolumes("data@n2")
	m.refuse(errs.StaleReport, stray)
	m.refuse(errs.StaleReport, VolumeStray{Project: "blog", Name: "../data", Node: "n2"})

	m = forTrash(t)
	id := m.begin(exclusive(1), "n1")
	m.until(id, PhaseHealthCheck)
	m.refuse(errs.StaleReport, VolumeStray{Project: "blog", Name: "data", Node: "n1"}) // the deployment is about to record it
	m.ok(stray)
	wantStale(m, 0)
	m.until(id, PhaseActive)
	m.wantVolumes("data@n1")

	stray.Generation = 5
	m.ok(stray)
	wantStale(m, 5)

	m.ok(MoveStart{ID: nth(50), Project: "blog", To: "n2"})
	stray.Generation = m.state().Project("blog").VolumeGeneration("data", "n2")
	m.refuse(errs.StaleReport, stray) // the move is writing it
}
