package httpapi_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/internal/config/compose"
	"kontiki/inventory"
)

// image queues an image deployment and completes it on the nodes.
func (g *group) image(t *testing.T, c *client.Client, in api.Deploy, nodes ...string) fsm.Deployment {
	t.Helper()
	in.Create, in.Image = true, &fsm.Image{Reference: "nginx"}
	d, err := c.DeploySource(t.Context(), "app", in)
	if err != nil {
		t.Fatal(err)
	}
	g.run(t, d.ID, nodes...)
	if d, err = c.Deployment(t.Context(), d.ID); err != nil || !d.Status.Terminal() || d.Status == fsm.StatusFailed {
		t.Fatalf("%s, %v", d.Status, err)
	}
	return d
}

func TestRollback(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	ctx := t.Context()
	one := g.image(t, c, api.Deploy{Label: "one", Spec: api.Spec{Port: new(1111)}}, "n1")
	two := g.image(t, c, api.Deploy{Label: "two", Spec: api.Spec{Port: new(2222)}}, "n1")
	three := g.image(t, c, api.Deploy{Label: "three"}, "n1")
	preview := g.image(t, c, api.Deploy{Preview: true}, "n2")
	if three.Replaced != two.ID || preview.Status != fsm.StatusPreview {
		t.Fatalf("%+v", three)
	}
	back, err := c.Rollback(client.WithKey(ctx, "k"), "app", "")
	if err != nil {
		t.Fatal(err)
	}
	if back.RollbackOf != two.ID || back.Spec.Container.Port != 2222 || back.Number != 5 || back.Automatic {
		t.Errorf("%+v", back)
	}
	again, err := c.Rollback(client.WithKey(ctx, "k"), "app", "")
	if err != nil || again.ID != back.ID {
		t.Errorf("repeated: %s, %v", again.ID, err)
	}
	p, err := c.Project(ctx, "app")
	if want := (&api.RollbackAtWork{Deployment: back.ID, Target: two.ID, Status: fsm.StatusQueued}); err != nil || !cmp.Equal(p.Rollback, want) || p.Active != three.ID {
		t.Errorf("project %+v, %v", p, err)
	}
	g.run(t, back.ID, "n1")
	if p, err = c.Project(ctx, "app"); err != nil || p.Rollback != nil || p.Active != back.ID {
		t.Errorf("project %+v, %v", p, err)
	}
	byNumber, err := c.Rollback(ctx, "app", strconv.FormatUint(one.Number, 10))
	if err != nil || byNumber.RollbackOf != one.ID {
		t.Errorf("by number: %+v, %v", byNumber, err)
	}
	promoted, err := c.Rollback(ctx, "app", preview.ID)
	if err != nil || promoted.RollbackOf != preview.ID || promoted.Preview {
		t.Errorf("a preview: %+v, %v", promoted, err)
	}
	for name, code := range map[string]errs.Code{back.ID: errs.Conflict, promoted.ID: errs.Conflict, "99": errs.NotFound, fsm.NewID(): errs.NotFound} {
		_, err := c.Rollback(ctx, "app", name)
		if errs.CodeOf(err) != code || errs.From(err).Field != "deployment" {
			t.Errorf("%s: %v, want %s", name, err, code)
		}
	}
	_, err = c.Rollback(ctx, "nobody", "1")
	wantCode(t, err, errs.NotFound)
	_, err = c.Rollback(ctx, "nobody", "")
	wantCode(t, err, errs.NotFound)
}

// A rollback and its plan are refused up front if the image is definitely unavailable. An image stored in the cluster
// is not checked, and an uncertain result does not cause a refusal.
func TestRollbackToAnImageThatIsGone(t *testing.T) {
	var asked []string
	var answer error
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.Obtainable = func(_ context.Context, d *fsm.Deployment) error { asked = append(asked, d.ID); return answer }
	})
	c := g.client(t, adminSecret, 0)
	ctx := t.Context()
	one := g.image(t, c, api.Deploy{Label: "one"}, "n1")
	two := g.image(t, c, api.Deploy{Label: saved}, "n1")
	g.image(t, c, api.Deploy{Label: "three"}, "n1")
	g.must(t, fsm.ClusterLevel{Level: fsm.Level8})
	answer = errs.New(errs.ImageMissing, "no node can get it,\n said twice")
	for name, try := range map[string]func() error{
		"plan":     func() error { _, err := c.RollbackPlan(ctx, "app", one.ID); return err },
		"rollback": func() error { _, err := c.Rollback(ctx, "app", one.ID); return err },
	} {
		e := errs.From(try())
		if e.Code != errs.Conflict || e.Field != "deployment" || e.Message != "the content of deployment #1 is no longer available: no node can get it, said twice" || e.Hint == "" {
			t.Errorf("%s: %+v", name, e)
		}
	}
	if back, err := c.Rollback(ctx, "app", ""); err != nil || back.RollbackOf != two.ID {
		t.Errorf("what is stored: %+v, %v", back, err)
	}
	if want := []string{one.ID, one.ID}; !slices.Equal(asked, want) {
		t.Errorf("asked for %v, want %v", asked, want)
	}
	answer = errs.New(errs.Unavailable, "nobody knows")
	back, err := c.Rollback(client.WithKey(ctx, "k"), "app", one.ID)
	if err != nil || back.RollbackOf != one.ID {
		t.Fatalf("in doubt: %+v, %v", back, err)
	}
	answer = errs.New(errs.ImageMissing, "it is gone by now")
	if again, err := c.Rollback(client.WithKey(ctx, "k"), "app", one.ID); err != nil || again.ID != back.ID {
		t.Errorf("the same request again: %+v, %v", again, err)
	}
}

// If the live image declares volumes, the plan assumes that the next one does too, so the old container stops first. A
// deployment that does not keep the volumes leaves their data behind.
func TestPlanOfAnImageThatKeepsData(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	first := g.image(t, c, api.Deploy{Spec: api.Spec{StopGrace: pointer(fsm.Millis(5000))}}, "n1")
	second := g.image(t, c, api.Deploy{Spec: api.Spec{StopGrace: pointer(fsm.Millis(5000))}}, "n1")
	ask := client.PlanRequest{Source: fsm.SourceImage}
	if p, err := c.Plan(t.Context(), "app", ask); err != nil || p.StopFirst || p.ImageData != nil {
		t.Errorf("before anybody knows: %+v, %v", p, err)
	}
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	for _, d := range []fsm.Deployment{first, second} {
		if g.replicas[0].State().Deployment(d.ID).Undescribed() {
			g.must(t, fsm.ImageDescribe{ID: d.Artifact.Image.ID, Declares: *fsm.Declared([]string{"/data"})})
		}
	}
	data := []string{"/data"}
	for _, tt := range []struct {
		name    string
		change  func(*client.PlanRequest)
		has     []string
		leaves  []string
		atFirst bool
	}{
		{"the usual", func(*client.PlanRequest) {}, data, nil, true},
		{"fresh", func(r *client.PlanRequest) { r.ImageVolumes = fsm.ImageVolumesFresh }, nil, data, false},
		{"two replicas", func(r *client.PlanRequest) { r.Replicas = 2 }, nil, data, false},
		{"overlap", func(r *client.PlanRequest) { r.Overlap = true }, data, nil, false},
		{"a preview", func(r *client.PlanRequest) { r.Preview = true }, nil, nil, false},
		{"a site", func(r *client.PlanRequest) { r.Source, r.Kind = fsm.SourceUpload, fsm.ArtifactStatic }, nil, nil, false},
	} {
		r := ask
		tt.change(&r)
		p, err := c.Plan(t.Context(), "app", r)
		if err != nil || !cmp.Equal(p.ImageData, tt.has) || !cmp.Equal(p.LeavesData, tt.leaves) || p.StopFirst != tt.atFirst || tt.atFirst != (p.StopGrace == 5000) {
			t.Errorf("%s: %+v, %v", tt.name, p, err)
		}
	}
	back, err := c.RollbackPlan(t.Context(), "app", first.ID)
	if err != nil || !back.StopFirst || !cmp.Equal(back.ImageData, data) {
		t.Errorf("a rollback: %+v, %v", back.Plan, err)
	}
}

func TestPlanOfContainers(t *testing.T) {
	g := newGroup(t, 2, nil)
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	c := g.client(t, adminSecret, 1)
	plan := func(r client.PlanRequest) api.Plan {
		t.Helper()
		r.Create = true
		p, err := c.Plan(t.Context(), "app", r)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if p := plan(client.PlanRequest{}); p.Source != fsm.SourceUpload || p.Kind != "" || len(p.Nodes) != 2 || p.Stops != nil {
		t.Errorf("a site: %+v", p)
	}
	if p := plan(client.PlanRequest{Source: fsm.SourceImage}); p.Kind != fsm.ArtifactImage || len(p.Nodes) != 1 || !p.CreateProject {
		t.Errorf("an image: %+v", p)
	}
	one := g.image(t, c, api.Deploy{Spec: api.Spec{StopGrace: pointer(fsm.Millis(5000))}}, "n1")
	stop := []api.PlanContainer{{Node: "n1", Deployment: one.ID, Number: 1}}
	if p := plan(client.PlanRequest{Source: fsm.SourceGit}); len(p.Nodes) != 1 || !cmp.Equal(p.Stops, stop) || p.StopFirst || p.Replaces == nil || p.DownAtMost != 0 {
		t.Errorf("a repository in place of a container: %+v", p)
	}
	health := fsm.Health{Interval: 2000, Timeout: 1000, Retries: 3, StartPeriod: 10_000}
	exclusive := client.PlanRequest{Health: health, Source: fsm.SourceImage, Exclusive: true}
	if p := plan(exclusive); !p.StopFirst || p.DownAtMost != 5000+10_000+3*(2000+1000) || !cmp.Equal(p.Stops, stop) {
		t.Errorf("one that cannot overlap: %+v", p)
	}
	if p := plan(client.PlanRequest{Source: fsm.SourceImage, Preview: true}); p.Replaces != nil || p.Stops != nil || !p.Preview {
		t.Errorf("a preview: %+v", p)
	}
	g.image(t, c, api.Deploy{}, "n2")
	if p := plan(client.PlanRequest{Source: fsm.SourceImage}); !cmp.Equal(p.Nodes, []string{"n2"}) {
		t.Errorf("it is to run on %v and not where it runs now", p.Nodes)
	}
	two := g.image(t, c, api.Deploy{Spec: api.Spec{Replicas: pointer(fsm.ReplicasAll)}}, "n1", "n2")
	if p := plan(exclusive); !p.StopFirst || p.DownAtMost != 0 || len(p.Stops) != 2 || p.Stops[1].Deployment != two.ID {
		t.Errorf("one of two that cannot overlap: %+v", p)
	}
	if p := plan(client.PlanRequest{Replicas: fsm.ReplicasAll, Kind: fsm.ArtifactStatic}); len(p.Nodes) != 2 || len(p.Stops) != 2 {
		t.Errorf("a site in place of containers: %+v", p)
	}
	data := g.image(t, c, api.Deploy{Spec: api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}}, "n2")
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway})
	for _, r := range []client.PlanRequest{exclusive, {Source: fsm.SourceGit, Unread: true}} {
		if p := plan(r); !cmp.Equal(p.Nodes, []string{"n2"}) || !p.StopFirst || len(p.Stops) != 1 || p.Stops[0].Deployment != data.ID {
			t.Errorf("with volumes on a node that is away: %+v", p)
		}
	}
}

func TestGarbage(t *testing.T) {
	var due []fsm.DeploymentCollect
	var unneeded []*fsm.Blob
	l := twoNodesReport()
	g := monitored(t, l, func(d *httpapi.Deps) {
		d.Collectable = func(*fsm.State) []fsm.DeploymentCollect { return due }
		d.Unneeded = func(*fsm.State) []*fsm.Blob { return unneeded }
	})
	c := g.client(t, adminSecret, 1)
	one := g.image(t, c, api.Deploy{}, "n1")
	two := g.image(t, c, api.Deploy{}, "n2")
	three := g.image(t, c, api.Deploy{}, "n1")
	none, err := c.Garbage(t.Context())
	zombies := map[string]map[inventory.ZombieKind]int{"n1": {inventory.ZombieContainer: 2, inventory.ZombieBuild: 1}, "n2": {inventory.ZombieContainer: 1}}
	// The client must fill the deprecated field too.
	if diff := cmp.Diff(api.Garbage{Items: []api.Collected{}, Zombies: zombies, Strays: zombies}, none); diff != "" || err != nil {
		t.Error(diff, err)
	}
	l.err = errs.New(errs.NoLeader, "nobody leads")
	unneeded = []*fsm.Blob{{Digest: "sha256:a", Size: 9, Nodes: []string{"n1", "n2"}}}
	none, err = c.Garbage(t.Context())
	blobs := []api.UnusedBlob{{Digest: "sha256:a", Size: 9, Nodes: []string{"n1", "n2"}}}
	if diff := cmp.Diff(api.Garbage{Items: []api.Collected{}, Blobs: blobs, Unknown: "nobody leads"}, none); diff != "" || err != nil {
		t.Error(diff, err)
	}
	due = []fsm.DeploymentCollect{{ID: one.ID, Reason: "two newer ones worked"}, {ID: fsm.NewID(), Reason: "gone"}, {ID: two.ID, Reason: "one newer one worked"}, {ID: three.ID, Reason: "a mistake"}}
	found, err := c.Garbage(t.Context())
	if err != nil || len(found.Items) != 3 {
		t.Fatalf("%+v, %v", found, err)
	}
	want := api.Collected{Deployment: one.ID, Project: "app", Number: 1, Status: fsm.StatusSuperseded, Kind: fsm.ArtifactImage, Bytes: 7, Nodes: []string{"n1"}, Reason: "two newer ones worked"}
	if diff := cmp.Diff(want, found.Items[2]); diff != "" {
		t.Error(diff)
	}
	if g.replicas[0].State().Deployment(one.ID).Collected {
		t.Error("a look collects")
	}
	back, err := c.Rollback(t.Context(), "app", two.ID)
	if err != nil {
		t.Fatal(err)
	}
	done, err := c.CollectGarbage(t.Context())
	if err != nil || len(done.Items) != 1 || done.Items[0].Deployment != one.ID {
		t.Errorf("what serves, and what a rollback at work needs, is collected: %+v, %v", done, err)
	}
	if s := g.replicas[0].State(); !s.Deployment(one.ID).Collected || s.Deployment(two.ID).Collected || s.Deployment(three.ID).Collected {
		t.Error("not what was answered")
	}
	_, err = c.Rollback(t.Context(), "app", one.ID)
	if errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "gone") {
		t.Errorf("back to what was collected: %v", err)
	}
	if again, err := c.CollectGarbage(t.Context()); err != nil || len(again.Items) != 0 {
		t.Errorf("again: %+v, %v", again, err)
	}
	_ = back
}

// A preview neither replaces nor is replaced by another deployment, even in the queue.
func TestPlanOfAQueuedDeployment(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ProjectCreate{Name: "app"})
	var queued []string
	for _, preview := range []bool{true, false} {
		id := fsm.NewID()
		g.must(t, fsm.DeploymentCreate{ID: id, Project: "app", Preview: preview, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/a"}}})
		queued = append(queued, id)
	}
	ids := func(all []api.PlanDeployment) (out []string) {
		for _, d := range all {
			out = append(out, d.ID)
		}
		slices.Sort(out)
		return out
	}
	for preview, want := range map[bool]api.Plan{
		true:  {Waits: []api.PlanDeployment{{ID: queued[0]}, {ID: queued[1]}}},
		false: {Waits: []api.PlanDeployment{{ID: queued[0]}}, Cancels: []api.PlanDeployment{{ID: queued[1]}}},
	} {
		p, err := c.Plan(t.Context(), "app", client.PlanRequest{Preview: preview, Source: fsm.SourceImage})
		if err != nil || !cmp.Equal(ids(p.Waits), ids(want.Waits)) || !cmp.Equal(ids(p.Cancels), ids(want.Cancels)) {
			t.Errorf("preview %v: waits for %v, cancels %v, %v", preview, ids(p.Waits), ids(p.Cancels), err)
		}
	}
	g.must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "app", Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/a"}}})
	for i, want := range []fsm.Status{fsm.StatusQueued, fsm.StatusCancelled} {
		if d, err := c.Deployment(t.Context(), queued[i]); err != nil || d.Status != want {
			t.Errorf("deployment %d is %+v, %v", i, d, err)
		}
	}
}

// A plan lists the previews that must stop for a deployment that needs exclusive use of the volumes.
func TestPlanNamesPreviewsWithVolumes(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 0)
	g.image(t, c, api.Deploy{}, "n1")
	volumes := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, Overlap: new(true)}
	preview := g.image(t, c, api.Deploy{Preview: true, Spec: volumes}, "n1")
	g.image(t, c, api.Deploy{Preview: true, Spec: volumes}, "n2")
	g.image(t, c, api.Deploy{Preview: true}, "n1")
	want := api.PlanContainer{Node: "n1", Deployment: preview.ID, Number: preview.Number}
	for exclusive, named := range map[bool]bool{true: true, false: false} {
		p, err := c.Plan(t.Context(), "app", client.PlanRequest{Source: fsm.SourceImage, Exclusive: exclusive})
		if err != nil || slices.Contains(p.Stops, want) != named || len(p.Stops) > 2 {
			t.Errorf("exclusive %v: stops %+v, %v", exclusive, p.Stops, err)
		}
	}
}

// A project file that only the builder reads may declare volumes. The plan assumes the live deployment's volumes and
// marks that as an assumption.
func TestPlanOfAnUnreadProjectFile(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	plan := func(r client.PlanRequest) api.Plan {
		t.Helper()
		p, err := c.Plan(t.Context(), "app", r)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	unread := client.PlanRequest{Source: fsm.SourceGit, Unread: true}
	g.image(t, c, api.Deploy{}, "n1")
	if p := plan(unread); p.StopFirst || !p.Supposed || len(p.Stops) != 1 {
		t.Errorf("in place of a container: %+v", p)
	}
	g.image(t, c, api.Deploy{Spec: api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}}, "n1")
	if p := plan(unread); !p.StopFirst || !p.Supposed || p.DownAtMost == 0 {
		t.Errorf("in place of one with volumes: %+v", p)
	}
	if p := plan(client.PlanRequest{Source: fsm.SourceGit}); p.StopFirst || p.Supposed {
		t.Errorf("one that was read: %+v", p)
	}
	for _, r := range []client.PlanRequest{{Unread: true, Kind: fsm.ArtifactStatic}, {Unread: true, Preview: true}} {
		if p := plan(r); p.StopFirst || p.Supposed {
			t.Errorf("%+v: %+v", r, p)
		}
	}
	if p := plan(client.PlanRequest{Source: fsm.SourceGit, Unread: true, Exclusive: true}); !p.StopFirst || p.Supposed {
		t.Errorf("one that has volumes anyway: %+v", p)
	}
}

// A rollback's plan names its actual target: the latest earlier deployment whose artifact still exists. The plan also
// refuses an explicit target that cannot be run.
func TestPlanOfARollback(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	ctx := t.Context()
	_, err := c.RollbackPlan(ctx, "app", "")
	wantCode(t, err, errs.NotFound)
	volumes := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	one := g.image(t, c, api.Deploy{Label: "one", Spec: volumes}, "n1")
	_, err = c.RollbackPlan(ctx, "app", "")
	wantCode(t, err, errs.Conflict)
	two := g.image(t, c, api.Deploy{Label: saved}, "n1")
	three := g.image(t, c, api.Deploy{}, "n1")
	p, err := c.RollbackPlan(ctx, "app", "")
	if err != nil || p.Target.ID != two.ID || p.StopFirst || p.Number != 4 || p.Replaces == nil || p.Replaces.ID != three.ID || p.Kind != fsm.ArtifactImage {
		t.Errorf("%+v, %v", p, err)
	}
	g.must(t, fsm.BlobHeld{Digest: digestOf(saved), Node: "n1", Gone: true})
	if p, err = c.RollbackPlan(ctx, "app", ""); err != nil || p.Target.ID != one.ID || p.Target.Source.Label != "one" || !p.StopFirst {
		t.Errorf("%+v, %v", p, err)
	}
	for name, code := range map[string]errs.Code{two.ID: errs.Conflict, "2": errs.Conflict, "3": errs.Conflict, "99": errs.NotFound, "first": errs.Invalid} {
		_, err := c.RollbackPlan(ctx, "app", name)
		wantCode(t, err, code)
	}
	if p, err = c.RollbackPlan(ctx, "app", "1"); err != nil || p.Target.ID != one.ID {
		t.Errorf("by number: %+v, %v", p.Target, err)
	}
	back, err := c.Rollback(ctx, "app", "")
	if err != nil || back.RollbackOf != one.ID {
		t.Errorf("it goes back to %s, %v", back.RollbackOf, err)
	}
}

func TestThePlanWarnsOfUndoingARollback(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.DeployImage(t, "app", "n1", fsm.DefaultSpec())
	for _, automatic := range []bool{false, true} {
		g.DeployImage(t, "app", "n1", fsm.DefaultSpec())
		back := fsm.DeploymentRollback{ID: fsm.NewID(), Project: "app", Automatic: automatic}
		g.must(t, back)
		g.Run(t, back.ID, "n1", nil)
		plan, err := c.RollbackPlan(t.Context(), "app", "")
		warns := func(text string) bool {
			return slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && strings.Contains(c.Message, text) })
		}
		if err != nil || warns("automatically") != automatic || warns("undo the rollback") == automatic {
			t.Errorf("the plan has %+v: %v", plan.Changes, err)
		}
	}
}

func TestPromotingAPreviewNamesWhatItReplaces(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.image(t, c, api.Deploy{Spec: api.Spec{Env: map[string]string{"DATABASE_URL": "production"}}}, "n1")
	staging := g.image(t, c, api.Deploy{Preview: true, Environment: "staging", Spec: api.Spec{Env: map[string]string{"DATABASE_URL": "staging"}}}, "n1")
	if _, err := c.Rollback(t.Context(), "app", staging.ID); errs.CodeOf(err) != errs.Conflict || errs.From(err).Field != "environment" {
		t.Errorf("promoting another environment: %v", err)
	}
	preview := g.image(t, c, api.Deploy{Preview: true, Spec: api.Spec{Env: map[string]string{"DATABASE_URL": "scratch"}}}, "n1")
	plan, err := c.RollbackPlanWith(t.Context(), "app", api.Rollback{Deployment: preview.ID})
	if err != nil || !slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && c.Name == "DATABASE_URL" }) {
		t.Errorf("the plan has %+v: %v", plan.Changes, err)
	}
}

func TestPromotingAComposePreviewNamesWhatItOmits(t *testing.T) {
	g := current(t, 1, nil)
	g.deployShop(t, "1", "db1")
	spec, id := fsm.DefaultSpec(), fsm.NewID()
	spec.Env = map[string]fsm.Sealed{"NEW_CHECKOUT": {Key: "k1", Box: []byte("on")}}
	live := g.State().ActiveOf(g.State().Project("shop"))
	g.must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Preview: true, Spec: spec, Source: live.Source, Nodes: []string{"n1"}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	g.FinishServices(t, id, fsmtest.Service("web", "2", fsm.Route{}))
	plan, err := g.client(t, adminSecret, 0).RollbackPlan(t.Context(), "shop", id)
	if err != nil || !slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && strings.Contains(c.Message, "NEW_CHECKOUT") }) {
		t.Errorf("the plan has %+v: %v", plan.Changes, err)
	}
}

func TestPromotingAComposePreviewWarnsOfItsEnvFile(t *testing.T) {
	g := current(t, 1, nil)
	g.deployShop(t, "1", "db1")
	deploy := func(preview bool, content string) string {
		spec, id := fsm.DefaultSpec(), fsm.NewID()
		spec.Env = map[string]fsm.Sealed{compose.FileVariable(".env"): {Key: "k1", Box: []byte(content)}}
		g.must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Preview: preview, Spec: spec, Source: g.State().ActiveOf(g.State().Project("shop")).Source, Nodes: []string{"n1"}},
			fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		g.FinishServices(t, id, fsmtest.Service("web", content, fsm.Route{}))
		return id
	}
	deploy(false, "production")
	for _, content := range []string{"production", "development"} {
		plan, err := g.client(t, adminSecret, 0).RollbackPlan(t.Context(), "shop", deploy(true, content))
		warns := slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool { return c.Warning && strings.Contains(c.Message, "env file") })
		if err != nil || warns == (content == "production") {
			t.Errorf("with the %s file, the plan has %+v: %v", content, plan.Changes, err)
		}
	}
}

func TestPreviewOfAnotherEnvironmentIsPromoted(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	spec := func(url string) api.Spec { return api.Spec{Env: map[string]string{"DATABASE_URL": url}} }
	g.image(t, c, api.Deploy{Environment: "production", Spec: spec("production")}, "n1")
	same := g.image(t, c, api.Deploy{Preview: true, Environment: "staging", Spec: spec("production")}, "n1")
	if _, err := c.RollbackPlan(t.Context(), "app", same.ID); err != nil {
		t.Errorf("with the same values: %v", err)
	}
	other := g.image(t, c, api.Deploy{Preview: true, Environment: "staging", Spec: spec("staging")}, "n1")
	if _, err := c.RollbackPlan(t.Context(), "app", other.ID); err == nil || !strings.Contains(errs.From(err).Hint, "kontiki rollback app --to 3 --replace-environment") {
		t.Errorf("with other values: %+v", errs.From(err))
	}
	in := api.Rollback{Deployment: "3", ReplaceEnvironment: true}
	if _, err := c.RollbackPlanWith(t.Context(), "app", in); err != nil {
		t.Error(err)
	}
	for _, in := range []api.Rollback{{Deployment: "2"}, in} {
		want := map[bool]string{false: "production", true: "staging"}[in.ReplaceEnvironment]
		if d, err := c.RollbackWith(t.Context(), "app", in); err != nil || d.Environment != want {
			t.Errorf("%+v: the environment is %q, want %q: %v", in, d.Environment, want, err)
		}
	}
}
