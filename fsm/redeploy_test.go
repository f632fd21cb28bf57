package fsm

import (
	"slices"
	"testing"
)

// redeployMachine returns a machine with Docker nodes at the given level.
func redeployMachine(t *testing.T, level Level) *machine {
	m := docked(t)
	if m.state().Level() < level {
		m.ok(ClusterLevel{Level: level})
	}
	return m
}

// redeploy queues deployment n with a rollback command and takes it live.
func (m *machine) redeploy(n int, b DeploymentRollback) *Deployment {
	m.t.Helper()
	b.ID, b.Project = creation(n, "blog").ID, "blog"
	m.ok(b)
	m.ok(DeploymentStart{ID: b.ID, Builder: "n1", Targets: []string{"n1"}})
	m.until(b.ID, PhaseActive)
	return m.deployment(b.ID)
}

func withDomains(n int, domains ...string) DeploymentCreate {
	b := ofImage(n, "blog")
	b.Spec.Domains = domains
	return b
}

func TestDeploymentsChangeOnlyTheDomainsTheyName(t *testing.T) {
	m := redeployMachine(t, Level8)
	expect := func(after string, want ...string) {
		t.Helper()
		if got := m.state().Project("blog").Domains; !slices.Equal(got, want) {
			t.Errorf("after %s the domains are %v, want %v", after, got, want)
		}
	}
	first := m.serve(withDomains(1, "a.org", "removed.org"), "n1")
	m.serve(withDomains(2, "a.org", "removed.org"), "n1")
	m.ok(ProjectUpdate{Name: "blog", Domains: &[]string{"a.org", "manual.org"}})
	m.redeploy(3, DeploymentRollback{Variables: true})
	expect("env apply", "a.org", "manual.org")
	m.redeploy(4, DeploymentRollback{Target: first})
	expect("a rollback", "a.org", "manual.org")
	m.redeploy(5, DeploymentRollback{Automatic: true})
	expect("an automatic rollback", "a.org", "manual.org")
	m.serve(withDomains(6), "n1")
	expect("a deployment without domains", "a.org", "manual.org")
	m.serve(withDomains(7, "b.org"), "n1")
	expect("a deployment with another list", "b.org", "manual.org")
	preview := withDomains(8, "c.org")
	preview.Preview = true
	m.serve(preview, "n1")
	expect("a preview", "b.org", "manual.org")
	m.redeploy(9, DeploymentRollback{Target: preview.ID})
	expect("a promotion", "c.org", "manual.org")
}

// Nodes of the previous version apply the same log.
func TestRollbackReplacesDomainsBelowLevel8(t *testing.T) {
	m := redeployMachine(t, Level7)
	m.serve(withDomains(1, "a.org"), "n1")
	m.ok(ProjectUpdate{Name: "blog", Domains: &[]string{"a.org", "manual.org"}})
	m.redeploy(2, DeploymentRollback{Variables: true})
	if got := m.state().Project("blog").Domains; !slices.Equal(got, []string{"a.org"}) {
		t.Errorf("the domains are %v", got)
	}
}

func TestAutomaticRollbackKeepsAccessRules(t *testing.T) {
	m := redeployMachine(t, Level8)
	m.serve(ofImage(1, "blog"), "n1")
	protected := ofImage(2, "blog")
	protected.Spec.Edge.Access.Networks = []string{"10.0.0.0/8"}
	m.serve(protected, "n1")
	if d := m.redeploy(3, DeploymentRollback{Automatic: true}); !slices.Equal(d.Spec.Edge.Access.Networks, []string{"10.0.0.0/8"}) {
		t.Errorf("the access rules are %+v", d.Spec.Edge.Access)
	}
}

func TestPromotionKeepsVolumesVariablesAndAccess(t *testing.T) {
	m := redeployMachine(t, Level8)
	live := exclusive(1)
	live.Spec.Edge.Access.Networks, live.Spec.Env = []string{"10.0.0.0/8"}, map[string]Sealed{"OWN": box("live"), "BOTH": box("live")}
	m.serve(live, "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"ROTATED": box("old"), "UNSET": box("old")}})
	preview := ofImage(2, "blog")
	preview.Preview, preview.Spec.Env = true, map[string]Sealed{"BOTH": box("preview")}
	m.serve(preview, "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"ROTATED": box("new")}, Unset: []string{"UNSET"}})
	d := m.redeploy(3, DeploymentRollback{Target: preview.ID})
	if keys := d.Spec.ChangedKeys(m.deployment(live.ID).Spec); len(keys) > 0 {
		t.Errorf("the promotion changed %v", keys)
	}
	env := d.Spec.Env
	if len(env) != 3 || !env["OWN"].equal(box("live")) || !env["BOTH"].equal(box("preview")) || !env["ROTATED"].equal(box("new")) {
		t.Errorf("the variables are %v", env)
	}
}
