package fsm

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// previewing returns a machine whose project blog has previews, commit statuses and a private repository.
func previewing(t *testing.T, settings PreviewSettings) *machine {
	m := atLevel(t, LevelNewest)
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(credential("forge", CredentialGit, "git.example.org"))
	h := hook()
	h.Git.Credential, h.Git.Submodules, h.StatusCredential, h.Environment = "forge", true, "forge", "production"
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	m.ok(PreviewsEnable{Project: "blog", Settings: settings})
	return m
}

func sha(label string) string { return secret(label)[:40] }

// pullRequest returns the nth delivery, about a pull request whose head has been commit since the given second.
func pullRequest(n, number int, commit string, second Time) PullRequestUpdate {
	return PullRequestUpdate{ID: nth(n), Project: "blog",
		Info: PullRequestInfo{Provider: GitHub, Number: number, Branch: "feature", Commit: sha(commit), UpdatedAt: second * 1000}}
}

func closed(b PullRequestUpdate) PullRequestUpdate { b.Closed = true; return b }

func forked(b PullRequestUpdate) PullRequestUpdate { b.Info.Fork = true; return b }

func (m *machine) pull(number int, want PullRequestState) PullRequest {
	m.t.Helper()
	r, _ := m.state().Project("blog").Previews.PullRequest(number)
	if r.State != want || r.HasPreview() != (m.state().Project(PreviewName("blog", number)) != nil) {
		m.t.Fatalf("pull request #%d is %+v, want the state %q and a record that matches its project", number, r, want)
	}
	return r
}

// building runs a queued deployment up to its build, and returns the builder's report.
func (m *machine) building(id string) StepReport {
	m.t.Helper()
	m.ok(DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	m.until(id, PhaseBuilding)
	return m.report(id, "n1")
}

func TestPreviewNames(t *testing.T) {
	for name, want := range map[string]int{"pr12--blog": 12, "pr0--blog": 0, "pr012--blog": 0, "pr--blog": 0, "pr1--pr2--blog": 0, "d3--pr1--blog": 0, "pr1--": 0,
		"pr1--../x": 0, "pr1234567890--blog": 0, "pr12-blog": 0, "": 0} {
		if parent, number := SplitPreviewName(name); number != want || number != 0 && PreviewName(parent, number) != name || number == 0 && parent != name {
			t.Errorf("%q splits into %q and %d", name, parent, number)
		}
	}
	grants := []Grant{{Role: Deployer, Projects: []string{"blog"}}}
	if roleIn(grants, "pr1--blog") != Deployer || roleIn(grants, "pr1--shop") != "" {
		t.Error("a role on a project must cover exactly its own previews")
	}
}

func TestPullRequestGetsAndLosesItsPreview(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	m.ok(pullRequest(1, 7, "one", 1))
	m.ok(m.building(nth(1)))
	m.until(nth(1), PhaseActive)
	if s := m.state(); s.Project("pr7--blog").Active != nth(1) || s.Project("blog").Active != "" || s.HostOwner("pr7--blog.kontiki.localhost") != "pr7--blog" {
		t.Fatalf("the preview is %+v", s.Project("pr7--blog"))
	}
	m.ok(pullRequest(2, 7, "two", 2))
	m.building(nth(2))
	m.ok(closed(pullRequest(3, 7, "two", 3))) // during a deployment
	m.pull(7, PullRequestClosed)
	forgets := slices.ContainsFunc(collect(m.state().PendingRepairs("n2")), func(r *Repair) bool { return r.Kind == RepairForget && r.Project == "pr7--blog" })
	if m.state().Deployment(nth(2)) != nil || !forgets {
		t.Errorf("the deployment remains, or node n2 keeps the data: %s", m.orders("n2"))
	}
	m.ok(pullRequest(4, 7, "two", 4))
	m.pull(7, PullRequestDeployed)
	m.ok(ProjectDelete{Name: "pr7--blog"})
	m.pull(7, PullRequestRemoved)
	m.ok(PreviewDeploy{ID: nth(5), Project: "blog", Number: 7, Commit: sha("two")})
	m.refuse(errs.Conflict, ProjectHook{Project: "blog"})
	m.ok(ProjectDelete{Name: "blog"})
	if left := collect(m.state().Projects("")); len(left) > 0 {
		t.Errorf("project %s remains", left[0].Name)
	}
}

func TestPullRequestDeliveriesInAnyOrder(t *testing.T) {
	second := pullRequest(0, 7, "two", 1) // in the same second as the first commit
	second.Before = sha("one")
	for _, tt := range []struct {
		deliveries []PullRequestUpdate
		state      PullRequestState
	}{
		{[]PullRequestUpdate{pullRequest(0, 7, "one", 1), second}, PullRequestDeployed},
		{[]PullRequestUpdate{pullRequest(0, 7, "one", 1), second, closed(second)}, PullRequestClosed},
		{[]PullRequestUpdate{pullRequest(0, 7, "one", 1), closed(pullRequest(0, 7, "one", 2)), pullRequest(0, 7, "two", 3)}, PullRequestDeployed},
	} {
		m, n := previewing(t, PreviewSettings{Max: 20}), 0
		for i, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
			var first string
			for round := range 2 {
				for _, j := range order {
					if n++; j < len(tt.deliveries) {
						b := tt.deliveries[j]
						b.ID, b.Info.Number = nth(n), i+1
						m.ok(b)
					}
				}
				r := m.pull(i+1, tt.state)
				if r.Commit != sha("two") || round == 1 && r.Deployment != first {
					t.Errorf("order %v, round %d: %+v", order, round, r)
				}
				first = r.Deployment
			}
		}
	}
}

func TestForkRequiresApprovalOfEachCommit(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	m.ok(forked(pullRequest(1, 7, "one", 1)))
	approve := PreviewDeploy{ID: nth(2), Project: "blog", Number: 7, Commit: sha("one")}
	m.refuse(errs.Policy, approve)
	if m.pull(7, PullRequestUnapproved).HasPreview() {
		t.Fatal("the fork was deployed without approval")
	}
	approve.Approve = true
	m.ok(approve)
	if g := m.deployment(m.pull(7, PullRequestDeployed).Deployment).Source.Git; g.Ref != sha("one") || g.URL != hook().Git.URL || g.Submodules {
		t.Errorf("the source is %+v", g)
	}
	m.ok(forked(pullRequest(3, 7, "two", 2)))
	approve.ID = nth(4)
	m.refuse(errs.Conflict, approve)
	m.ok(PreviewRemove{Project: "blog", Number: 7})
	m.refuse(errs.Policy, PreviewDeploy{ID: nth(4), Project: "blog", Number: 7, Commit: sha("two")})
	m.refuse(errs.StaleReport, PreviewDeploy{ID: nth(4), Project: "blog", Number: 7, Commit: sha("two"), Waiting: true})
	m.pull(7, PullRequestUnapproved)
}

func TestPreviewLimitAndExpiry(t *testing.T) {
	m := previewing(t, PreviewSettings{Max: 1})
	m.ok(pullRequest(1, 1, "one", 1))
	m.ok(pullRequest(2, 2, "two", 1))
	m.ok(pullRequest(3, 1, "three", 2)) // an existing preview needs no free slot
	m.pull(2, PullRequestWaiting)
	next, expire := PreviewDeploy{ID: nth(4), Project: "blog", Number: 2, Commit: sha("two"), Waiting: true}, PreviewRemove{Project: "blog", Number: 1, Expired: true}
	m.refuse(errs.StaleReport, next)
	m.refuse(errs.StaleReport, expire)
	late := m.stamp(expire)
	late.Time = m.pull(1, PullRequestDeployed).DeployedAt + Time(DefaultPreviewExpiry)
	m.send(late)
	m.ok(pullRequest(5, 1, "three", 3)) // a new title does not bring it back
	m.pull(1, PullRequestExpired)
	m.ok(next)
	m.pull(2, PullRequestDeployed)
	m.ok(PreviewsDisable{Project: "blog"})
	m.pull(2, "")
}

func TestPrunedPullRequestIsNotReopened(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	commands := []Command{m.stamp(pullRequest(1, 1, "one", 1))}
	for number := 2; number <= keepPullRequests+1; number++ {
		commands = append(commands, m.stamp(closed(pullRequest(2, number, "one", Time(number)))))
	}
	m.send(commands...)
	m.ok(pullRequest(3, 2, "one", 1))
	m.pull(1, PullRequestDeployed)
	m.pull(2, "")
}

func TestClosedPullRequestIsRemembered(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	m.ok(closed(pullRequest(1, 7, "one", 2)))
	m.ok(pullRequest(2, 8, "two", 1))
	backup := *m.state().Project("blog")
	for i, interruption := range [][]Body{
		{PreviewsDisable{Project: "blog"}, PreviewsEnable{Project: "blog"}},
		{ProjectDelete{Name: "blog"}, ProjectImport{ID: nth(3), Project: backup}},
	} {
		for _, b := range interruption {
			m.ok(b)
			for _, r := range collect(m.state().Repairs()) {
				if r.State == StepPending {
					m.ok(RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
				}
			}
		}
		m.ok(pullRequest(4, 7, "one", 1))
		m.pull(7, PullRequestClosed)
		m.pull(8, "")
		m.ok(pullRequest(5+i, 8, "two", 1))
		m.pull(8, PullRequestDeployed)
	}
}

func TestPreviewCannotReceiveProductionPasswordsOverHTTP(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	file := Spec{Edge: Edge{HTTPS: HTTPSOff}}
	if got := m.state().ConfineToPreview("pr7--blog", file).Edge.HTTPS; got != HTTPSOff {
		t.Errorf("without passwords, https is %q", got)
	}
	live := ofImage(1, "blog")
	live.Spec.Edge = Edge{HTTPS: HTTPSOnly, Access: Access{Users: map[string]string{"team": "$2a$10$" + strings.Repeat("a", 53)}}}
	m.serve(live, "n1")
	if got := m.state().ConfineToPreview("pr7--blog", file).Edge.HTTPS; got != HTTPSOnly {
		t.Errorf("with passwords, https is %q", got)
	}
}

func TestPreviewGetsNothingOfProduction(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	m.ok(credential("registry", CredentialRegistry, "registry.example.org"))
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"DATABASE_URL": box("production"), "KEY": box("production")}})
	m.ok(PreviewsEnv{Project: "blog", Set: map[string]Sealed{"DATABASE_URL": box("preview")}})
	m.ok(HostRightGrant{Project: "blog", Right: "capability:SYS_ADMIN"})
	live := ofImage(1, "blog")
	live.Spec.Container.Port, live.Spec.Domains = 8080, []string{"blog.example.org"}
	live.Spec.Build = Build{Credential: "registry", Args: map[string]string{"TOKEN": "production"}}
	m.serve(live, "n1")

	m.ok(pullRequest(2, 7, "one", 1))
	d := m.deployment(nth(2))
	if s := d.Spec; len(s.Env) != 1 || !s.Env["DATABASE_URL"].equal(box("preview")) || s.Container.Port != 8080 || s.Build.Args != nil || d.Environment != "" || d.ClusterWide {
		t.Fatalf("the preview starts with %+v", d)
	}
	file := live.Spec
	file.Replicas, file.Edge.DomainCheck, file.Jobs = 3, "/check", []JobSpec{{Name: "mail", Command: []string{"send"}}}
	file.Network, file.Snapshots.Every = Network{Links: []string{"blog"}, Ports: []PublishedPort{{Port: 25, Target: 25, Protocol: TCP}}}, 3_600_000
	report := m.building(nth(2))
	report.Spec, report.Artifact = &file, imageArtifact(nth(2))
	m.ok(report)
	m.until(nth(2), PhaseActive)
	s := m.deployment(nth(2)).Spec
	if s.Domains != nil || s.Replicas != 1 || s.Edge.DomainCheck != "" || len(s.Network.Links)+len(s.Network.Ports) > 0 || !s.Network.Private || s.Snapshots.Enabled() ||
		s.Build.Credential != "" || m.state().HasJobs() {
		t.Errorf("the preview runs with %+v", s)
	}

	m.ok(pullRequest(3, 7, "two", 2))
	file.Container.Runtime.CapAdd = []string{"SYS_ADMIN"}
	report = m.building(nth(3))
	report.Spec, report.Artifact = &file, imageArtifact(nth(3))
	m.ok(report)
	if f := m.deployment(nth(3)).Failure; f == nil || !strings.Contains(f.Message, "host rights") {
		t.Errorf("the failure is %+v", f)
	}
	for _, service := range []Service{{Spec: Spec{Network: Network{Links: []string{"blog"}}}}, {Spec: Spec{Build: Build{SSH: "key"}}}, {Image: &Image{Credential: "registry"}},
		{Routes: []Route{{Host: "blog.example.org"}}}} {
		if m.state().checkPreviewService("pr7--blog", service) == nil {
			t.Errorf("accepted %+v", service)
		}
	}
	h := hook()
	for _, b := range []Body{HostRightGrant{Project: "pr7--blog", Right: "privileged"}, ProjectUpdate{Name: "pr7--blog", Domains: &[]string{"x.example.org"}},
		ofImage(4, "pr7--blog"), ProjectHook{Project: "pr7--blog", Hook: &h}, PreviewsEnable{Project: "pr7--blog"}} {
		m.refuse(errs.Policy, b)
	}
	m.refuse(errs.Invalid, ProjectCreate{Name: "pr8--blog"})
	if r := m.send(m.stamp(DeploymentRollback{ID: nth(4), Project: "blog", Target: nth(2)}))[0]; r.Err == nil {
		t.Error("a pull request's preview was promoted")
	}
}

func TestUnaffectedDeploymentsAreSkipped(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	m.ok(push(1, "main", "one"))
	report := m.building(nth(1))
	report.Metadata = map[string]string{MetadataWatch: "same"}
	m.ok(report)
	m.until(nth(1), PhaseActive)
	for _, b := range []Body{push(2, "main", "two"), pullRequest(3, 7, "three", 1)} {
		cmd := m.stamp(b)
		cmd.Actor = WebhookActor("blog")
		m.send(cmd)
	}
	for _, id := range []string{nth(2), nth(3)} {
		if s, d := m.state(), m.deployment(id); !s.Unaffected(d, "same") || s.Unaffected(d, "other") {
			t.Fatalf("deployment %+v is not compared with the live one", d)
		}
		m.ok(StepReport{StepKey: m.building(id).StepKey, Skip: true})
	}
	if m.pull(7, PullRequestSkipped).HasPreview() || !m.deployment(nth(2)).Skipped() || m.state().Project("blog").Active != nth(1) {
		t.Error("a skipped deployment had an effect")
	}
	m.ok(PreviewDeploy{ID: nth(4), Project: "blog", Number: 7, Commit: sha("three")})
	if m.state().Unaffected(m.deployment(nth(4)), "same") {
		t.Error("a deployment that a user requested would be skipped")
	}
}

func TestPushIsNotSkippedIfMoreThanFilesChanged(t *testing.T) {
	m := previewing(t, PreviewSettings{})
	unaffected := func(n int, commit string) bool {
		cmd := m.stamp(push(n, "main", commit))
		cmd.Actor = WebhookActor("blog")
		m.send(cmd)
		return m.state().Unaffected(m.deployment(nth(n)), "same")
	}
	goLive := func(n int) {
		report := m.building(nth(n))
		report.Metadata = map[string]string{MetadataWatch: "same"}
		m.ok(report)
		m.until(nth(n), PhaseActive)
	}
	unaffected(1, "one")
	goLive(1)
	m.ok(DeploymentRollback{ID: nth(2), Project: "blog", Variables: true})
	if unaffected(3, "three") || unaffected(4, "four") {
		t.Error("a push that replaced a user's queued deployment would be skipped")
	}
	goLive(4)
	if !unaffected(5, "five") || !unaffected(6, "six") {
		t.Error("later pushes would not be skipped")
	}
	h := *m.state().Project("blog").Hook
	h.Environment = "staging"
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	if unaffected(7, "seven") {
		t.Error("a push with another environment would be skipped")
	}
}
