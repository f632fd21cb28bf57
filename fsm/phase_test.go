package fsm

import (
	"slices"
	"testing"

	"kontiki/errs"
)

// A phase of a later level is just a row in the phase table. Below that level, deployments, reports and settings use
// the old phases. A deployment that is in progress when the level is raised also runs the new phase.
func TestAPhaseOfALaterLevel(t *testing.T) {
	old := phases
	t.Cleanup(func() { phases = old })
	const warming Phase = "warming_up"
	phases = slices.Insert(slices.Clone(old), PhaseUpdatingRoutes.Order(), phaseRow{warming, LevelNewest, 70, RoleTarget, 90_000})

	m := three(t)
	m.ok(ClusterLevel{Level: LevelNewest - 1})
	before := steps(m.deployment(m.activate(1, "blog")))
	with := m.state().Settings()
	with.StuckPhases = map[Phase]Millis{warming: 5000}
	m.refuse(errs.Invalid, m.settings(with))
	id := m.start(2, "blog")
	m.until(id, PhaseCopyingFiles)
	m.ok(m.ahead(id, "n1", 3))

	m.ok(ClusterLevel{Level: LevelNewest})
	if got := m.state().Settings().Deadlines; got[warming] != 90_000 || len(got) != len(with.Deadlines)+1 {
		t.Errorf("the deadlines are %v", got)
	}
	m.ok(m.settings(with))
	m.ok(m.report(id, "n2"))
	if d := m.deployment(id); d.Phase != PhaseCreatingSymlinks || d.Step(PhaseCreatingSymlinks, "n1").State != StepPending {
		t.Errorf("it is in %s: %s", d.Phase, steps(d))
	}
	m.until(id, warming)
	m.ok(StepProgress{StepKey: m.report(id, "n1").StepKey, Percent: 40})
	if d := m.deployment(id); d.PhaseProgress != 72 {
		t.Errorf("it is at %d %%", d.PhaseProgress)
	}
	m.ok(m.ahead(id, "n1", 1))
	m.ok(m.ahead(id, "n2", 1))
	m.until(id, PhaseActive)

	const routes = " updating_routes/n1/1/done updating_routes/n2/1/done health_check/n1/1/done health_check/n2/1/done"
	const common = "pulling_source/n1/1/done building/n1/1/done copying_files/n1/1/done copying_files/n2/1/done " +
		"creating_symlinks/n1/1/done creating_symlinks/n2/1/done"
	if before != common+routes {
		t.Errorf("below its level the steps are %s", before)
	}
	if got := steps(m.deployment(id)); got != common+" warming_up/n1/1/done warming_up/n2/1/done"+routes {
		t.Errorf("at its level the steps are %s", got)
	}
}
