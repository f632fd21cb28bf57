package fsm

import (
	"slices"
	"testing"

	"kontiki/errs"
)

func TestRedeployUsesCurrentVariables(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(ProjectCreate{Name: "shop"})
	m.ok(ProjectEnv{Project: "shop", Set: map[string]Sealed{"A": box("1"), "B": box("1"), "OWN": box("1")}})
	m.refuse(errs.Conflict, DeploymentRollback{ID: nth(9), Project: "shop", Variables: true}) // nothing is live
	b := ofImage(1, "shop")
	b.Spec.Env = map[string]Sealed{"OWN": box("of the version")}
	first := m.serve(b, "n1")
	lacks := func(active string, want ...string) {
		t.Helper()
		p := m.state().Project("shop")
		if names := m.state().PendingEnv(p, m.state().ActiveOf(p)); p.Active != active || !slices.Equal(names, want) {
			t.Errorf("%s serves and lacks %v, want %s and %v", p.Active, names, active, want)
		}
	}
	lacks(first)
	m.ok(ProjectEnv{Project: "shop", Set: map[string]Sealed{"A": box("2"), "C": box("2")}, Unset: []string{"B"}})
	lacks(first, "A", "B", "C")
	m.refuse(errs.BadCommand, DeploymentRollback{ID: nth(2), Project: "shop", Target: first, Variables: true})
	next := func(n int, r DeploymentRollback) string {
		t.Helper()
		r.ID, r.Project = nth(n), "shop"
		m.ok(r)
		m.ok(DeploymentStart{ID: r.ID, Builder: "n1", Targets: []string{"n1"}})
		m.until(r.ID, PhaseActive)
		return r.ID
	}
	again := next(2, DeploymentRollback{Variables: true})
	lacks(again)
	if got := m.deployment(again).Spec.Env; len(got) != 3 || string(got["A"].Box) != "sealed 2" || string(got["C"].Box) != "sealed 2" || string(got["OWN"].Box) != "sealed of the version" {
		t.Errorf("its environment is %v", got)
	}
	if len(m.deployment(first).Spec.Env) != 3 || m.deployment(first).EnvIndex != 0 {
		t.Errorf("the version before was changed to %+v", m.deployment(first))
	}
	lacks(next(3, DeploymentRollback{Target: first}), "A", "B", "C")
	lacks(next(4, DeploymentRollback{Target: again}))
}

// The nodes that accept the changes may have different clocks, so the log determines their order.
func TestVariableChangesApplyInLogOrder(t *testing.T) {
	m := atLevel(t, Level6)
	at := func(late Time, b Body) {
		t.Helper()
		c := m.stamp(b)
		c.Time += late
		if r := m.send(c)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	pending := func(want ...string) {
		t.Helper()
		p := m.state().Project("shop")
		if got := m.state().PendingEnv(p, m.state().ActiveOf(p)); !slices.Equal(got, want) {
			t.Errorf("%v are pending, want %v", got, want)
		}
	}
	const ahead = 60_000
	m.ok(ProjectCreate{Name: "shop"})
	at(ahead, ProjectEnv{Project: "shop", Set: map[string]Sealed{"A": box("1")}})
	m.serve(ofImage(1, "shop"), "n1")
	pending()
	at(-ahead, ProjectEnv{Project: "shop", Set: map[string]Sealed{"A": box("2")}})
	pending("A")
	at(-2*ahead, DeploymentRollback{ID: nth(2), Project: "shop", Variables: true})
	if got := m.deployment(nth(2)).Spec.Env["A"]; !got.equal(box("2")) {
		t.Errorf("it has %s", got.Box)
	}
}
