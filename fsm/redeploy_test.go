package fsm

import (
	"slices"
	"testing"

	"kontiki/errs"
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

func TestPruningKeepsWhatTheNextDeploymentIsComparedWith(t *testing.T) {
	m := redeployMachine(t, Level9)
	first := creation(1, "blog")
	first.Spec.Domains = []string{"a.org", "removed.org"}
	m.ok(first)
	report := m.building(nth(1))
	report.Metadata = map[string]string{MetadataWatch: "same"}
	m.ok(report)
	m.until(nth(1), PhaseActive)
	for n := 2; n <= 3; n++ {
		m.redeploy(n, DeploymentRollback{Variables: true})
		m.ok(DeploymentCollect{ID: nth(n - 1), Reason: "test"})
	}
	for node := range m.state().Nodes() {
		for r := range m.state().PendingRepairs(node.ID) {
			m.ok(RepairReport{ID: r.ID, Node: node.ID, Attempt: 1})
		}
	}
	for n := range KeepDeployments + 5 {
		m.ok(withDomains(10 + n))
		m.ok(DeploymentCancel{ID: nth(10 + n)})
	}
	if s := m.state(); s.Deployment(nth(2)) != nil || s.watchDigest(s.Deployment(nth(3))) != "same" {
		t.Error("the second deployment was not pruned, or the digest of the watched files is lost")
	}
	if m.serve(withDomains(4, "a.org"), "n1"); !slices.Equal(m.state().Project("blog").Domains, []string{"a.org"}) {
		t.Errorf("the domains are %v", m.state().Project("blog").Domains)
	}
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

func TestPromotionUsesTheProjectsVariables(t *testing.T) {
	m := redeployMachine(t, Level9)
	m.serve(ofImage(1, "blog"), "n1")
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"DATABASE_URL": box("production")}})
	preview := ofImage(2, "blog")
	preview.Preview, preview.Spec.Env = true, map[string]Sealed{"DATABASE_URL": box("scratch"), "FLAG": box("preview")}
	m.serve(preview, "n1")
	if env := m.redeploy(3, DeploymentRollback{Target: preview.ID}).Spec.Env; !env["DATABASE_URL"].equal(box("production")) || !env["FLAG"].equal(box("preview")) {
		t.Errorf("the variables are %v", env)
	}
}

func TestPromotionChecksVolumePaths(t *testing.T) {
	for path, refused := range map[string]bool{"/data": false, "/var/lib/app": true} {
		m, preview := redeployMachine(t, Level9), ofImage(2, "blog")
		m.until(m.keeping(ofImage(1, "blog"), "/data").ID, PhaseActive)
		preview.Preview = true
		m.until(m.keeping(preview, path).ID, PhaseActive)
		promote := func(n int) error {
			id := creation(n, "blog").ID
			m.ok(DeploymentRollback{ID: id, Project: "blog", Target: preview.ID})
			m.ok(DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
			err := m.state().CheckVolumeChange(m.deployment(id))
			m.ok(DeploymentFail{ID: id, Phase: m.deployment(id).Phase, Failure: Failure{Phase: m.deployment(id).Phase, Code: errs.Conflict, Message: "refused"}})
			return err
		}
		if err := promote(3); (err != nil) != refused {
			t.Fatalf("VOLUME %s: %v", path, err)
		}
		if refused {
			m.ok(VolumeAcceptChange{Project: "blog", Deployment: creation(3, "blog").ID})
			if err := promote(4); err != nil {
				t.Errorf("after the change was accepted: %v", err)
			}
		}
	}
}

func TestPromotedProcessesKeepVolumesAndSnapshots(t *testing.T) {
	m := forServices(t)
	m.ok(ClusterLevel{Level: Level9})
	deploy := func(b DeploymentCreate) string {
		id := m.declare(b, []Service{service("web", 1, func(s *Service) { s.Spec.Build.Auto, s.Spec.Container.Volumes = true, b.Spec.Container.Volumes })})
		m.runServices(id)
		return id
	}
	live, preview := creation(1, "shop"), creation(2, "shop")
	live.Spec.Container.Volumes, live.Spec.Snapshots.Every, preview.Preview = []Volume{{Name: "uploads", Path: "/uploads"}}, 86_400_000, true
	deploy(live)
	got := m.deployment(m.rollBack(3, DeploymentRollback{Target: deploy(preview)})).Spec
	if !slices.Equal(got.Container.Volumes, live.Spec.Container.Volumes) || got.Snapshots.Every != live.Spec.Snapshots.Every {
		t.Errorf("the promotion has the volumes %v and the schedule %+v", got.Container.Volumes, got.Snapshots)
	}
}

func TestAPreviewIsNotPromotedDuringADeployment(t *testing.T) {
	m := redeployMachine(t, Level9)
	m.serve(ofImage(1, "blog"), "n1")
	preview := ofImage(2, "blog")
	preview.Preview = true
	m.serve(preview, "n1")
	next := ofImage(3, "blog")
	m.ok(next)
	promote := DeploymentRollback{ID: creation(4, "blog").ID, Project: "blog", Target: preview.ID}
	m.refuse(errs.Conflict, promote)
	m.ok(DeploymentStart{ID: next.ID, Builder: "n1", Targets: []string{"n1"}})
	m.refuse(errs.Conflict, promote)
	m.until(next.ID, PhaseActive)
	m.ok(promote)
}
