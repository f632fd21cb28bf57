package httpapi_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// readFile takes a queued deployment of a repository live as a node would. file is the project file in its tree.
func (g *group) readFile(t *testing.T, id string, file api.Spec) *fsm.Deployment {
	t.Helper()
	g.must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for {
		d := g.State().Deployment(id)
		if d.Status != fsm.StatusRunning {
			if d.Status != fsm.StatusActive {
				t.Fatalf("#%d is %s: %+v", d.Number, d.Status, d.Failure)
			}
			return d
		}
		pending := d.Steps[slices.IndexFunc(d.Steps, func(s fsm.Step) bool { return s.State == fsm.StepPending })]
		r := fsm.StepReport{Deployment: id, Phase: d.Phase, Attempt: 1, Node: pending.Node}
		switch d.Phase {
		case fsm.PhasePullingSource:
			r.Resolved = &fsm.Resolved{Commit: strings.Repeat("c", 40), Digest: digestOf(id), Format: "tar"}
		case fsm.PhaseBuilding:
			var asked api.Spec
			if err := json.Unmarshal(d.Requested, &asked); err != nil {
				t.Fatal(err)
			}
			spec, setBy := asked.OverFile(file, d)
			spec.Env, _ = g.replicas[0].SealEnv(t.Context(), file.Env) // never fails
			r.Spec, r.SetBy = &spec, setBy
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: digestOf("image")}}
		case fsm.PhaseHealthCheck:
			r.Instance = &fsm.Instance{Node: pending.Node, Container: "c"}
		}
		g.must(t, r)
	}
}

func (g *group) push(t *testing.T, commit string) string {
	t.Helper()
	body := pushBody("refs/heads/main", commit)
	status, answer, e := g.deliver(t, 0, "app", body, github(body, commit)...)
	if status != http.StatusAccepted {
		t.Fatalf("status %d: %+v", status, e)
	}
	return answer.Deployment
}

func TestEveryRedeployKeepsEverySetting(t *testing.T) {
	for _, spec := range fsmtest.FullSpecs(t) {
		g := hooked(t, 1)
		c, ctx := g.client(t, adminSecret, 0), t.Context()
		g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
		g.must(t, fsmtest.FullSpecPrerequisites("app")...)
		first := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "app", Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "nginx"}}, Spec: spec}
		g.must(t, first)
		g.run(t, first.ID, "n1")
		domains := []string{"added.example.org", spec.Domains[0]}
		g.must(t, fsm.ProjectUpdate{Name: "app", Domains: &domains})
		check := func(what string) {
			t.Helper()
			p := g.State().Project("app")
			live := g.State().ActiveOf(p)
			if diff := cmp.Diff(spec, live.Spec); diff != "" || live.Number != p.NextNumber-1 || !slices.Equal(p.Domains, domains) {
				t.Errorf("after %s #%d is live with the domains %v and the spec (-want +got):\n%s", what, live.Number, p.Domains, diff)
			}
		}
		queued := func(d fsm.Deployment, err error) string {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			return d.ID
		}
		g.image(t, c, api.Deploy{Inherit: api.InheritLive}, "n1")
		check("an image")
		g.readFile(t, queued(c.DeploySource(ctx, "app", api.Deploy{Inherit: api.InheritLive, Git: &fsm.Git{URL: "https://git.example.org/app.git"}})), api.Spec{})
		check("a repository")
		g.readFile(t, g.push(t, commitA), api.Spec{})
		check("a push")
		g.readFile(t, queued(c.ApplyEnv(ctx, "app")), api.Spec{})
		check("env apply")
		g.readFile(t, g.push(t, commitB), api.Spec{})
		check("a push after env apply")
		g.readFile(t, queued(c.Rollback(ctx, "app", first.ID)), api.Spec{})
		check("a rollback")
		automatic := fsm.DeploymentRollback{ID: fsm.NewID(), Project: "app", Automatic: true}
		g.must(t, automatic)
		g.readFile(t, automatic.ID, api.Spec{})
		check("an automatic rollback")
		if len(spec.HostRights()) > 0 {
			continue // a preview cannot have host rights
		}
		preview := g.image(t, c, api.Deploy{Inherit: api.InheritLive, Preview: true}, "n1")
		if len(preview.Spec.Container.Volumes) > 0 {
			t.Error("a preview inherits the live volumes")
		}
		g.readFile(t, queued(c.Rollback(ctx, "app", preview.ID)), api.Spec{})
		check("a promotion")
	}
}

// Inherited settings must not hide changes to the project file, and overrides of the file must survive a redeploy.
func TestProjectFileOverInheritedSettings(t *testing.T) {
	g := hooked(t, 1)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	deploy := func(in api.Deploy, file api.Spec) *fsm.Deployment {
		t.Helper()
		in.Git = &fsm.Git{URL: "https://git.example.org/app.git"}
		d, err := c.DeploySource(t.Context(), "app", in)
		if err != nil {
			t.Fatal(err)
		}
		return g.readFile(t, d.ID, file)
	}
	expect := func(d *fsm.Deployment, port int, command []string, env map[string]string) {
		t.Helper()
		sealed, _ := g.replicas[0].SealEnv(t.Context(), env) // never fails
		got := d.Spec.Container
		if got.Port != port || !slices.Equal(got.Command, command) || got.StopGrace != 3000 || !cmp.Equal(d.Spec.Env, sealed) {
			t.Errorf("#%d has %+v and %s", d.Number, got, cmp.Diff(sealed, d.Spec.Env))
		}
	}
	file := api.Spec{Port: new(80), Command: []string{"old"}, Domains: []string{"a.example.org"}, Env: map[string]string{"DB": "file", "LEVEL": "info", "GONE": "x"}}
	deploy(api.Deploy{Spec: api.Spec{Port: new(8080), StopGrace: new(fsm.Millis(3000)), Env: map[string]string{"DB": "flag", "OWN": "flag"}}}, file)
	g.must(t, fsm.ProjectUpdate{Name: "app", Domains: &[]string{}})

	file = api.Spec{Port: new(80), Env: map[string]string{"DB": "file", "LEVEL": "debug"}}
	for range 2 {
		expect(deploy(api.Deploy{Inherit: api.InheritLive}, file), 8080, nil, map[string]string{"DB": "flag", "OWN": "flag", "LEVEL": "debug"})
	}
	expect(g.readFile(t, g.push(t, commitA), file), 80, nil, map[string]string{"DB": "file", "OWN": "flag", "LEVEL": "debug"})
	expect(g.readFile(t, g.push(t, commitB), api.Spec{}), 0, nil, map[string]string{"OWN": "flag"})
	if domains := g.State().Project("app").Domains; len(domains) > 0 {
		t.Errorf("removed domains came back: %v", domains)
	}
}

func TestPullAlwaysIsInheritedOnlyFromTheProjectFile(t *testing.T) {
	g := hooked(t, 1)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	always := api.Spec{Compose: &fsm.ComposeOptions{Pull: fsm.PullAlways}}
	d, err := g.client(t, adminSecret, 0).DeploySource(t.Context(), "app", api.Deploy{Git: &fsm.Git{URL: "https://git.example.org/app.git"}, Spec: always})
	if err != nil {
		t.Fatal(err)
	}
	g.readFile(t, d.ID, api.Spec{})
	if pull := g.readFile(t, g.push(t, commitA), api.Spec{}).Spec.Compose.Pull; pull != "" {
		t.Errorf("a push has inherited the flag: %q", pull)
	}
	if pull := g.readFile(t, g.push(t, commitB), always).Spec.Compose.Pull; pull != fsm.PullAlways {
		t.Errorf("the project file is ignored: %q", pull)
	}
}

func TestAnUploadInheritsWhatChangedMeanwhile(t *testing.T) {
	g := hooked(t, 1)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	deploy := func(url string, networks ...string) fsm.Spec {
		spec := fsm.DefaultSpec()
		spec.Edge.Access.Networks = networks
		spec.Env, _ = g.replicas[0].SealEnv(t.Context(), map[string]string{"DATABASE_URL": url}) // never fails
		create := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "app", Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "nginx"}}, Spec: spec}
		g.must(t, create)
		g.run(t, create.ID, "n1")
		return spec
	}
	deploy("old")
	changed := make(chan fsm.Spec, 1)
	g.replicas[0].uploaded = func() { changed <- deploy("new", "10.0.0.0/8") }
	d, err := c.DeployUpload(t.Context(), client.Upload{Project: "app", Deploy: api.Deploy{Inherit: api.InheritLive, Label: "ci"}, Archive: bytes.NewReader(archive("x"))})
	if err != nil {
		t.Fatal(err)
	}
	want, got := <-changed, g.State().Deployment(d.ID)
	if !cmp.Equal(want.Env, got.Spec.Env) || !got.Spec.Edge.Access.Restricted() || got.Source.Digest == "" || got.Source.Label != "ci" {
		t.Errorf("the deployment has %+v from %+v", got.Spec, got.Source)
	}
}

func TestAPushDoesNotKeepWhatACanceledDeploymentDropped(t *testing.T) {
	for name, c := range map[string]struct {
		flags, file, mistake api.Spec
		want                 string
	}{
		"access rules":       {flags: api.Spec{Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: []string{"10.0.0.0/8"}}}}, want: "lacks the live access rules"},
		"a volume":           {flags: api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}, want: "lacks the live volume data"},
		"a volume in a file": {file: api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}},
		"a variable":         {flags: api.Spec{Env: map[string]string{"DB": "production"}}, mistake: api.Spec{Env: map[string]string{"DB": "staging"}}, want: "the variable DB"},
		"other access rules": {flags: api.Spec{Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: []string{"10.0.0.0/8"}}}},
			mistake: api.Spec{Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: []string{"0.0.0.0/0"}}}}, want: "changed the access rules"},
		"another setting": {flags: api.Spec{Port: new(8080)}},
	} {
		t.Run(name, func(t *testing.T) {
			g := hooked(t, 1)
			g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
			deploy := func(spec api.Spec) string {
				d, err := g.client(t, adminSecret, 0).DeploySource(t.Context(), "app", api.Deploy{Git: &fsm.Git{URL: "https://git.example.org/app.git"}, Spec: spec})
				if err != nil {
					t.Fatal(err)
				}
				return d.ID
			}
			g.readFile(t, deploy(c.flags), c.file)
			mistake := deploy(c.mistake)
			g.start(t, mistake)
			g.push(t, strings.Repeat("d", 40)) // the next one replaces it in the queue
			push := g.push(t, commitA)
			g.must(t, fsm.DeploymentCancel{ID: mistake})
			if c.want == "" {
				g.readFile(t, push, c.file)
				return
			}
			g.start(t, push)
			if d := g.State().Deployment(push); d.Failure == nil || !strings.Contains(d.Failure.Message, c.want) {
				t.Fatalf("the push is %s: %+v", d.Status, d.Failure)
			}
			live := g.State().ActiveOf(g.State().Project("app"))
			if d := g.readFile(t, g.push(t, commitB), c.file); len(d.Spec.ChangedKeys(live.Spec)) > 0 {
				t.Errorf("the next push changes %v", d.Spec.ChangedKeys(live.Spec))
			}
		})
	}
}

func TestAnImageKeepsTheSettingsOfAFileThatIsYetToBeRead(t *testing.T) {
	g := hooked(t, 1)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	deploy := func(in api.Deploy) *fsm.Deployment {
		d, err := g.client(t, adminSecret, 0).DeploySource(t.Context(), "app", in)
		if err != nil {
			t.Fatal(err)
		}
		return g.State().Deployment(d.ID)
	}
	git := &fsm.Git{URL: "https://git.example.org/app.git"}
	g.readFile(t, deploy(api.Deploy{Git: git}).ID, api.Spec{Port: new(80), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, Env: map[string]string{"A": "file"},
		Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: []string{"10.0.0.0/8"}}}})
	g.start(t, deploy(api.Deploy{Git: git, Spec: api.Spec{Port: new(8080)}}).ID)
	got := deploy(api.Deploy{Image: &fsm.Image{Reference: "nginx"}, Inherit: api.InheritLive}).Spec
	if !got.Edge.Access.Restricted() || len(got.Container.Volumes) != 1 || got.Container.Port != 8080 || len(got.Env) != 1 {
		t.Errorf("the image has %+v", got)
	}
}

func TestAPushCarriesOutTheDeploymentThatItReplacesInTheQueue(t *testing.T) {
	g := hooked(t, 1)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	for i, access := range []fsm.Access{{Networks: []string{"10.0.0.0/8"}}, {}} {
		d, err := g.client(t, adminSecret, 0).DeploySource(t.Context(), "app", api.Deploy{Git: &fsm.Git{URL: "https://git.example.org/app.git"}, Spec: api.Spec{Edge: &api.EdgeSpec{Access: &access}}})
		if err != nil {
			t.Fatal(err)
		} else if i == 0 {
			g.readFile(t, d.ID, api.Spec{})
		}
	}
	if d := g.readFile(t, g.push(t, commitA), api.Spec{}); d.Spec.Edge.Access.Restricted() {
		t.Error("the access rules were not removed")
	}
}
