package docker

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
)

// tree returns a build with the given Dockerfile and files, plus the test application as app.
func tree(t *testing.T, dockerfile string, files map[string]string) engine.Build {
	t.Helper()
	app, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{"app": app}
	for name, text := range files {
		all[name] = []byte(text)
	}
	if dockerfile != "" {
		all["Dockerfile"] = []byte(dockerfile)
	}
	packed := dockertest.Tree(t, all)
	return engine.Build{Project: "shop", Deployment: fsm.NewID(), Source: "sha256:" + fsm.NewID(),
		Context: func(w io.Writer) error { _, err := w.Write(packed); return err }}
}

// lines collects progress messages.
type lines struct {
	mu       sync.Mutex
	text     []string
	percents []int
}

func (l *lines) progress(line string, percent int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text, l.percents = append(l.text, line), append(l.percents, percent)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.text, "\n")
}

func TestADockerfileIsBuilt(t *testing.T) {
	t.Parallel()
	e := open(t)
	var said lines
	b := tree(t, `FROM scratch AS first
COPY app /app
RUN ["/app", "write", "/made", "by the first stage"]
FROM first AS second
ARG text
COPY --from=first /made /copied
RUN ["/app", "say", "out", "err"]
ENV VERSION=$text
EXPOSE 8080
ENTRYPOINT ["/app"]
FROM scratch AS other
COPY no-such-file /
FROM second AS third
RUN ["/app", "crash", "1", "not this stage"]
`, map[string]string{"sub/Containerfile": "FROM nothing-like-this"})
	b.Spec = fsm.Build{Args: map[string]string{"text": "from the argument"}, Target: "second"}
	ref, err := e.Build(t.Context(), b, said.progress)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"[first 1/2] COPY app /app", "[second 2/2] RUN", "out", "err"} {
		if !slices.ContainsFunc(said.text, func(l string) bool { return strings.HasPrefix(l, want) }) {
			t.Errorf("nothing said begins with %q: %s", want, said.String())
		}
	}
	if !slices.ContainsFunc(said.percents, func(p int) bool { return p > 50 && p < 100 }) {
		t.Errorf("per cent were %v", said.percents)
	}
	img, err := e.InspectImage(t.Context(), e.AppTag("shop", b.Deployment))
	if err != nil || img.ID != ref.ID || ref.Bytes <= 0 || ref.Reference != "" {
		t.Errorf("image is %+v, %+v, %v", img.ID, ref, err)
	}
	for k, v := range map[string]string{daemon.LabelCluster: e.Config.ClusterID, daemon.LabelProject: "shop", daemon.LabelDeployment: b.Deployment, labelSource: b.Source,
		labelBuild: e.Config.ClusterID + "/n1/shop"} {
		if img.Config.Labels[k] != v {
			t.Errorf("label %s is %q", k, img.Config.Labels[k])
		}
	}
	d := &fsm.Deployment{ID: b.Deployment, Project: "shop", Spec: fsm.DefaultSpec(), Artifact: &fsm.Artifact{Image: &ref}}
	e.ensureApp(t, d, nil)
	for path, want := range map[string]string{"/": "from the argument", "/read?path=/copied": "by the first stage"} {
		if rec, err := e.get(d, path); err != nil || rec.Body.String() != want {
			t.Errorf("%s answered %q, %v", path, rec.Body, err)
		}
	}
	if err := e.SweepBuilds(t.Context()); err != nil {
		t.Error(err)
	}
	e.onlyApp(t)
}

// The one-second limit is checked by make faults, which measures a complete cancellation.
func TestACancelledBuildEnds(t *testing.T) {
	t.Parallel()
	e := open(t)
	own := fsm.NewID()
	b := tree(t, "FROM scratch AS one\nCOPY app /app\nFROM one\nRUN [\"/app\", \"write\", \"/made\", \"x\"]\nRUN [\"/app\", \"sleep\", \""+own+"\"]\n", nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asleep := make(chan struct{})
	var said lines
	var build sync.WaitGroup
	build.Go(func() {
		_, err := e.Build(ctx, b, func(line string, percent int) {
			said.progress(line, percent)
			if line == "asleep" {
				close(asleep)
			}
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("error is %v: %s", err, said.String())
		}
	})
	<-asleep
	if found := dockertest.Processes(t, "/app", "sleep", own); len(found) != 1 {
		t.Errorf("under way are %q", found)
	}
	cancelled := time.Now()
	cancel()
	eventually(t, "the engine has ended the step", func() bool { return len(dockertest.Processes(t, "/app", "sleep", own)) == 0 })
	t.Logf("it took %s", time.Since(cancelled))
	build.Wait()
	if left := e.left(t); len(left) != 0 {
		t.Errorf("left are %q", left)
	}
	if _, err := e.InspectImage(t.Context(), e.AppTag("shop", b.Deployment)); err == nil {
		t.Error("there is an image")
	}
}

func TestSystemBuildErrors(t *testing.T) {
	t.Parallel()
	e := open(t)
	broken := errors.New("the archive is broken")
	for name, c := range map[string]struct {
		dockerfile string
		files      map[string]string
		edit       func(*engine.Build)
		code       errs.Code
		text       string
	}{
		"a step fails":           {dockerfile: "FROM scratch\nCOPY app /\n\nRUN [\"/app\", \"crash\", \"7\", \"oh no\"]\n", code: errs.BuildFailed, text: "Dockerfile:4: "},
		"and says why":           {dockerfile: "FROM scratch\nCOPY app /\n\nRUN [\"/app\", \"crash\", \"7\", \"oh no\"]\n", code: errs.BuildFailed, text: "exit code: 7; last output: oh no"},
		"briefly":                {dockerfile: "FROM scratch\nCOPY app /\nRUN [\"/app\", \\\n \"crash\", \"7\", \"oh no\"]\n", code: errs.BuildFailed, text: `Dockerfile:3: RUN ["/app", "crash", "7", "oh no"]: exit code: 7; last output: oh no`},
		"a bad instruction":      {dockerfile: "FROM scratch\n# what follows is none\nFOO bar\n", code: errs.BuildFailed, text: "Dockerfile:3: "},
		"a file not there":       {dockerfile: "FROM scratch\nCOPY app /\nCOPY missing /\n", code: errs.BuildFailed, text: `Dockerfile:3: "/missing" not found`},
		"a name without a value": {dockerfile: "ARG V\nFROM a:${V}-b\n", code: errs.BuildFailed, text: "Dockerfile:2: "},
		"a secret not there":     {dockerfile: "FROM scratch\nCOPY app /\nRUN --mount=type=secret,id=NONE,required=true [\"/app\"]\n", code: errs.BuildFailed, text: "NONE"},
		"an empty file":          {dockerfile: "\n", code: errs.BuildFailed},
		"no Dockerfile":          {code: errs.BuildFailed, text: `file "Dockerfile" was not found`},
		"another Dockerfile":     {dockerfile: "FROM scratch\n", edit: func(b *engine.Build) { b.Spec.Dockerfile = "sub/Dockerfile" }, code: errs.BuildFailed, text: "sub/Dockerfile"},
		"no such target":         {dockerfile: "FROM scratch\nCOPY app /\n", edit: func(b *engine.Build) { b.Spec.Target = "x" }, code: errs.BuildFailed, text: "target"},
		"no such base":           {dockerfile: "FROM 127.0.0.1:1/no/such:image\n", code: errs.ImageMissing, text: "127.0.0.1:1"},
		"a bad pattern":          {dockerfile: "FROM scratch\n", files: map[string]string{".dockerignore": "[\n"}, code: errs.BuildFailed, text: ".dockerignore"},
		"the tree is broken":     {dockerfile: "FROM scratch\n", edit: func(b *engine.Build) { b.Context = func(io.Writer) error { return broken } }, code: errs.Internal, text: "the archive is broken"},
	} {
		t.Run(name, func(t *testing.T) {
			b := tree(t, c.dockerfile, c.files)
			if c.edit != nil {
				c.edit(&b)
			}
			var said lines
			_, err := e.Build(t.Context(), b, said.progress)
			if errs.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.text) {
				t.Errorf("error is %s: %v: %s", errs.CodeOf(err), err, said.String())
			}
			if left := e.left(t); len(left) != 0 {
				t.Errorf("left are %q", left)
			}
		})
	}
}

func TestCustomDockerfilePathAndIgnoredFiles(t *testing.T) {
	t.Parallel()
	e := open(t)
	b := tree(t, "", map[string]string{"sub/Dockerfile": "FROM scratch\nCOPY . /tree/\nCOPY app /app\nENTRYPOINT [\"/app\"]\n",
		".dockerignore": "# secrets\n*.key\n!public.key\nnode_modules\nsub/Dockerfile\n", "private.key": "x", "public.key": "public",
		"node_modules/a/b.js": "x", "src/main.js": "main"})
	b.Spec.Dockerfile = "./sub/../sub/Dockerfile"
	ref, err := e.Build(t.Context(), b, (&lines{}).progress)
	if err != nil {
		t.Fatal(err)
	}
	d := &fsm.Deployment{ID: b.Deployment, Project: "shop", Spec: fsm.DefaultSpec(), Artifact: &fsm.Artifact{Image: &ref}}
	d.Spec.Container.Port = 8080
	e.ensureApp(t, d, nil)
	for path, want := range map[string]int{"src/main.js": 200, "public.key": 200, "private.key": 404, "node_modules/a/b.js": 404, "sub/Dockerfile": 404} {
		if rec, err := e.get(d, "/read?path=/tree/"+path); err != nil || rec.Code != want {
			t.Errorf("%s answered %d, %v", path, rec.Code, err)
		}
	}
}

func TestSystemBuildResumesAfterEveryFault(t *testing.T) {
	e := open(t)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"docker.build.before", "docker.build.after"} {
		b := tree(t, "FROM scratch\nCOPY app /app\nENTRYPOINT [\"/app\"]\n", nil)
		dir := t.TempDir()
		if err := fault.Arm(point+"=error", dir); err != nil {
			t.Fatal(err)
		}
		ref, err := e.Build(t.Context(), b, (&lines{}).progress)
		if point == "docker.build.before" && !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s: %v", point, err)
		}
		if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
			t.Errorf("the fault did not fire: %v", err)
		}
		again, err := e.Build(t.Context(), b, (&lines{}).progress)
		if err != nil || ref.ID != "" && !reflect.DeepEqual(ref, again) {
			t.Errorf("%s: %+v, %+v, %v", point, ref, again, err)
		}
	}
}

// A base image from a private registry is pulled with its credential. The credential is not sent to other registries,
// and appears in no engine request or output.
func TestSystemABaseImageOfAPrivateRegistry(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	var mu sync.Mutex
	var asked strings.Builder
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		asked.WriteString(r.URL.String() + "\n")
		mu.Unlock()
		real.ServeHTTP(w, r)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	r := dockertest.NewRegistry(t)
	r.Require("alice", "s3cret")
	_, id := r.Push(t, "team/base", "1", own())
	e.forget(t, id)
	b := tree(t, "FROM "+r.Host+"/team/base:1\nCOPY app /app\n", nil)
	var said lines
	for name, auth := range map[string]credential.Credential{"none": {}, "wrong": {Username: "alice", Secret: "wr0ng", Server: r.Host},
		"of another registry": {Username: "alice", Secret: "s3cret", Server: "registry.example.com"}} {
		b.Credential = auth
		_, err := e.Build(t.Context(), b, said.progress)
		if errs.CodeOf(err) != errs.ImageMissing || !strings.Contains(errs.From(err).Hint, "build.credential") || strings.Contains(err.Error(), "wr0ng") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if shown, _ := r.Received(); slices.ContainsFunc(shown, func(h string) bool {
		return strings.Contains(h, base64.StdEncoding.EncodeToString([]byte("alice:s3cret")))
	}) {
		t.Errorf("shown were %q", shown)
	}
	b.Credential = credential.Credential{Username: "alice", Secret: "s3cret", Server: "http://" + r.Host + "/"}
	ref, err := e.Build(t.Context(), b, said.progress)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // remove it before its base image
		if _, err := e.API.ImageRemove(context.Background(), ref.ID, image.RemoveOptions{Force: true, PruneChildren: true}); err != nil {
			t.Error(err)
		}
	})
	img, err := e.InspectImage(t.Context(), ref.ID)
	if err != nil {
		t.Fatal(err)
	}
	made, err := json.Marshal(img)
	if err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	for what, text := range map[string]string{"what the engine was asked": asked.String(), "what was said": said.String(), "the image": string(made)} {
		if text == "" || strings.Contains(text, "s3cret") {
			t.Errorf("the secret is in %s, or that is empty: %s", what, text)
		}
	}
}
