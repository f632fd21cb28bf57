package docker

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
)

// pullCutOff starts a pull that stops at the fault point, as if the process were killed. It returns the image's ID and
// the reference that was pulled.
func (e *Engine) pullCutOff(t *testing.T, r *dockertest.Registry, point string) (id, exact string) {
	t.Helper()
	digest, id := r.Push(t, "team/app", "1", own())
	e.forget(t, id)
	if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Pull(t.Context(), fsm.Image{Reference: r.Host + "/team/app:1"}, credential.Credential{}, (&lines{}).progress); !errors.Is(err, fault.ErrInjected) {
		t.Fatalf("%s: %v", point, err)
	}
	return id, r.Host + "/team/app@" + digest
}

// age backdates a pull's marker and the start of the process.
func (e *Engine) age(t *testing.T, exact string) {
	t.Helper()
	e.Opened = time.Now().Add(-2 * pullsEnd)
	then := time.Now().Add(-2 * pullsEnd)
	if err := os.Chtimes(string(e.markerOf(exact)), then, then); err != nil {
		t.Fatal(err)
	}
}

// This test is not parallel, because faults apply to the whole process.
func TestSystemInterruptedPullsAreSettled(t *testing.T) {
	e := open(t)
	r := dockertest.NewRegistry(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	if err := e.SweepPulls(t.Context(), none); err != nil {
		t.Errorf("with nothing to settle: %v", err)
	}
	for _, point := range []string{"docker.pull.before", "docker.pull.after", "docker.tag.before", "docker.tag.after"} {
		id, exact := e.pullCutOff(t, r, point)
		if point == "docker.pull.before" {
			e.age(t, exact)
		}
		if err := e.SweepPulls(t.Context(), none); err != nil || e.names(t, id) != nil || e.markerOf(exact).open() {
			t.Errorf("%s: left as %q, %v", point, e.names(t, id), err)
		}
	}

	id, exact := e.pullCutOff(t, r, "docker.pull.after")
	d := of(id)
	if err := e.Tag(t.Context(), d.Project, d.ID, fsm.ImageRef{ID: id}); err != nil {
		t.Fatal(err)
	}
	err := e.SweepPulls(t.Context(), none)
	if names := e.names(t, id); err != nil || !slices.Contains(names, e.OwnTag(id)) || !slices.Contains(names, e.AppTag(d.Project, d.ID)) || e.markerOf(exact).open() {
		t.Errorf("one that a deployment uses is called %q, %v", names, err)
	}
	if err := e.RemoveImages(t.Context(), d, none); err != nil || e.names(t, id) != nil {
		t.Errorf("and then left as %q, %v", e.names(t, id), err)
	}
}

// An interrupted pull is also cleaned up while the node runs, once the engine has finished it and no other pull of the
// same image is in progress.
func TestSystemPullsAreSettledLater(t *testing.T) {
	e := open(t)
	r := dockertest.NewRegistry(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	settle := func() {
		t.Helper()
		if err := e.CleanUpPulls(t.Context(), pullsEnd, none); err != nil {
			t.Fatal(err)
		}
	}
	_, exact := e.pullCutOff(t, r, "docker.pull.before")
	if settle(); !e.markerOf(exact).open() {
		t.Error("it is forgotten while its engine may go on with it")
	}
	e.age(t, exact)
	if settle(); e.markerOf(exact).open() {
		t.Error("a pull that has brought nothing is not forgotten")
	}

	id, exact := e.pullCutOff(t, r, "docker.pull.after")
	e.age(t, exact)
	unlock, err := e.Lock(t.Context(), daemon.Part{Role: daemon.RolePull, Deployment: exact})
	if err != nil {
		t.Fatal(err)
	}
	if settle(); !e.markerOf(exact).open() || slices.Contains(e.names(t, id), e.OwnTag(id)) {
		t.Errorf("it is pulled just now, and is called %q", e.names(t, id))
	}
	unlock()
	if settle(); e.markerOf(exact).open() || e.names(t, id) != nil {
		t.Errorf("one that nobody uses is left as %q", e.names(t, id))
	}

	id, exact = e.pullCutOff(t, r, "docker.pull.after")
	e.age(t, exact)
	if err := e.CleanUpPulls(t.Context(), pullsEnd, func(names []string) bool { return slices.Contains(names, id) }); err != nil {
		t.Fatal(err)
	}
	if names := e.names(t, id); e.markerOf(exact).open() || !slices.Contains(names, e.OwnTag(id)) {
		t.Errorf("one that a deployment is about to use is left as %q", names)
	}
	if err := e.RemoveImages(t.Context(), of(id), none); err != nil || e.names(t, id) != nil {
		t.Errorf("and then as %q, %v", e.names(t, id), err)
	}

	// A pull that ran for a long time before its process was killed counts as just interrupted.
	_, exact = e.pullCutOff(t, r, "docker.pull.before")
	e.age(t, exact)
	e.Opened = time.Now()
	if settle(); !e.markerOf(exact).open() {
		t.Error("a pull that was begun long ago and cut off just now is forgotten")
	}
}

// An image that existed before a pull still belongs to the user, even if the pull is interrupted and repeated.
func TestSystemRepeatedPullClaimsNothing(t *testing.T) {
	e := open(t)
	r := dockertest.NewRegistry(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	image := own()
	image.Tag = "users/image:1"
	digest, id := r.Push(t, "team/app", "1", image)
	e.usersOwn(t, r, image)
	if err := fault.Arm("docker.pull.after=error", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	src := fsm.Image{Reference: r.Host + "/team/app:1", Pull: fsm.PullAlways}
	if _, err := e.Pull(t.Context(), src, credential.Credential{}, (&lines{}).progress); !errors.Is(err, fault.ErrInjected) {
		t.Fatal(err)
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Pull(t.Context(), src, credential.Credential{}, (&lines{}).progress); err != nil {
		t.Fatal(err)
	}
	if names := e.names(t, id); slices.Contains(names, e.OwnTag(id)) || e.markerOf(r.Host+"/team/app@"+digest).open() {
		t.Errorf("it is called %q", names)
	}
	if err := e.RemoveImages(t.Context(), of(id), none); err != nil || !slices.Contains(e.names(t, id), "users/image:1") {
		t.Errorf("its owner's image is left as %q, %v", e.names(t, id), err)
	}
}

// A node removes the image that it built if the build was reassigned to another node.
func TestSystemReassignedBuildIsRemoved(t *testing.T) {
	t.Parallel()
	e := open(t)
	b := tree(t, "FROM scratch\nCOPY app /app\nENV VERSION=mine\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n", nil)
	mine, err := e.Build(t.Context(), b, (&lines{}).progress)
	if err != nil {
		t.Fatal(err)
	}
	theirs := dockertest.Load(t, "", own())
	d := &fsm.Deployment{ID: b.Deployment, Project: b.Project, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceUpload},
		Builder: "n2", Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: theirs}}}
	e.ensureApp(t, d, nil)
	if there, err := e.Has(t.Context(), fsm.ImageRef{ID: mine.ID}); err != nil || there || len(e.left(t)) != 0 {
		t.Errorf("the image built here is there: %v, left are %q, %v", there, e.left(t), err)
	}
}
