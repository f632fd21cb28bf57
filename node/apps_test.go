package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/secret/credential"
	"kontiki/internal/source"
)

// engineOf opens the default Docker engine for a node. The test application stands in for the site server.
func engineOf(t *testing.T, clusterID, node string) *docker.Engine {
	t.Helper()
	e, err := docker.Open(t.Context(), engine.Config{ClusterID: clusterID, NodeID: node, DataDir: t.TempDir(), Binary: dockertest.App(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		dockertest.Clear(t, "", clusterID)
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

// An image on one node's engine is sent to another node in docker save format, by name or by ID.
func TestImagesOfOtherNodes(t *testing.T) {
	nodes := group(t, 2)
	asks, gives := nodes[0], nodes[1]
	tag := "kontiki-nodetest/app-" + strings.ToLower(rand.Text()[:8]) + ":1"
	id := dockertest.Load(t, "", dockertest.Image{Tag: tag, Env: []string{"FOR=" + tag}})
	peers := peerImages{asks.Node}

	if _, _, err := peers.FetchImage(t.Context(), id); errs.CodeOf(err) != errs.ImageMissing {
		t.Errorf("no node has an engine, and the answer is %v", err)
	}
	withEngine(t, gives)
	await(t, "node "+asks.ID()+" to know", func() error {
		if seen := asks.fsm.State().Node(gives.ID()); !seen.HasDocker() || seen.State != fsm.NodeReady {
			return errs.New(errs.Unavailable, "it is %s, its engine %q", seen.State, seen.Engine)
		}
		return nil
	})
	for _, reference := range []string{id, tag} {
		got, archive, err := peers.FetchImage(t.Context(), reference)
		if err != nil || got.ID != id || got.Identity == "" || got.Managed || !got.Tagged {
			t.Fatalf("%s is %+v, %v", reference, got, err)
		}
		b, err := io.ReadAll(archive)
		if err != nil || archive.Close() != nil || !bytes.Contains(b, []byte(strings.TrimPrefix(id, "sha256:"))) {
			t.Errorf("%d bytes, %v", len(b), err)
		}
	}
	for _, reference := range []string{"sha256:" + strings.Repeat("0", 64), tag + "0"} {
		_, _, err := peers.FetchImage(t.Context(), reference)
		if errs.CodeOf(err) != errs.ImageMissing || err.Error() != "no other node's engine has the image" {
			t.Errorf("%s: %v", reference, err)
		}
	}
	if err := gives.stop(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := peers.FetchImage(t.Context(), id); errs.CodeOf(err) != errs.Unavailable && errs.CodeOf(err) != errs.ImageMissing {
		t.Errorf("nobody answers: %v", err)
	}
}

// An engine may take minutes to send the first byte of an image, so the requesting node gets the response headers
// immediately.
func TestAnImageThatIsLongInComing(t *testing.T) {
	id := "sha256:" + strings.Repeat("7", 64)
	staged := make(chan struct{})
	eng := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/_ping"):
			w.Header().Set("Api-Version", "1.41")
		case strings.HasSuffix(r.URL.Path, "/json"):
			_, _ = io.WriteString(w, `{"Id":"`+id+`"}`)
		default:
			select {
			case <-staged:
			case <-r.Context().Done():
			}
			_, _ = io.WriteString(w, "the image")
		}
	}))
	t.Cleanup(eng.Close)
	e, err := docker.Open(t.Context(), engine.Config{Host: "tcp://" + eng.Listener.Addr().String(), ClusterID: "c", NodeID: "n1",
		DataDir: t.TempDir(), Binary: dockertest.App(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	port := httptest.NewServer(http.HandlerFunc((&Node{containers: e}).serveImage))
	t.Cleanup(port.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, port.URL+"?ref="+id, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := port.Client().Do(req)
	if err != nil || resp.Header.Get(headerImage) != id {
		t.Fatalf("before the engine has staged it: %v", err)
	}
	defer resp.Body.Close()
	close(staged)
	if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "the image" {
		t.Errorf("got %q, %v", b, err)
	}
}

// withEngine restarts a node with the same data directory and an engine that can export images.
func withEngine(t *testing.T, s *started) {
	t.Helper()
	if err := s.stop(); err != nil {
		t.Fatal(err)
	}
	n, err := Open(context.Background(), s.cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.containers, n.engine = engineOf(t, s.identity.ClusterID, s.ID()), EngineDocker
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	stopped := false
	s.Node, s.stop = n, func() error {
		if stopped {
			return nil
		}
		stopped = true
		cancel()
		return <-ended
	}
	await(t, "node "+n.ID()+" to say that it has an engine", func() error {
		if err := n.Ready(); err != nil {
			return err
		}
		if !n.fsm.State().Node(n.ID()).HasDocker() {
			return errs.New(errs.Unavailable, "not yet")
		}
		return nil
	})
}

// A node without an engine reports that to other nodes, to its agent and to users.
func TestWithoutAnEngine(t *testing.T) {
	cfg, _ := initNode(t, "n1")
	n := start(t, cfg)
	answer := httptest.NewRecorder()
	n.serveImage(answer, httptest.NewRequest(http.MethodGet, "/images?ref=nginx", nil))
	if answer.Code != errs.Status(errs.NoEngine) || !strings.Contains(answer.Body.String(), "no Docker engine") {
		t.Errorf("%d %s", answer.Code, answer.Body)
	}
	if _, err := n.agentApps().Images.Has(t.Context(), fsm.ImageRef{ID: "x"}); errs.CodeOf(err) != errs.NoEngine || !strings.Contains(err.Error(), "only static sites") {
		t.Errorf("has: %v", err)
	}
	d := fsm.NewID()
	image := fsm.DeploymentCreate{ID: d, Project: "shop", Create: true, Spec: fsm.DefaultSpec(),
		Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/nginx:1.27", Pull: fsm.PullMissing}}}
	n.propose(t, image)
	local := releases{state: n.fsm.State}
	if err := local.ServeRelease(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "shop", d); errs.CodeOf(err) != errs.NoEngine {
		t.Errorf("serve: %v", err)
	}
}

// Tail returns a container's last log lines from the engine, and nothing for a missing container.
func TestTailOfAContainer(t *testing.T) {
	id := fsm.NewID()
	c := engineOf(t, fsm.NewID(), "n1")
	if lines, err := c.Tail(t.Context(), "shop", id, 5); err != nil || len(lines) != 0 {
		t.Errorf("%q %v", lines, err)
	}
	d := &fsm.Deployment{ID: id, Project: "shop", Spec: fsm.DefaultSpec()}
	d.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: dockertest.Load(t, "", dockertest.Image{
		Cmd: []string{"crash", "3", "no database"}, Env: []string{"FOR=" + id}})}}
	if _, err := c.EnsureContainer(t.Context(), d, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.StopContainer(context.Background(), "shop", id, 0); err != nil {
			t.Error(err)
		}
	})
	await(t, "the container's last words", func() error {
		lines, err := c.Tail(t.Context(), "shop", id, 1)
		if err == nil && (len(lines) != 1 || !strings.Contains(lines[0], "no database")) {
			err = errs.New(errs.Unavailable, "it wrote %q", lines)
		}
		return err
	})
	await(t, "its check to say that it has ended", func() error {
		_, err := c.CheckContainer(t.Context(), d)
		var e interface{ Ended() bool }
		if errs.CodeOf(err) != errs.Unhealthy || !errors.As(err, &e) || !e.Ended() {
			return errs.New(errs.Unavailable, "the check gives %v", err)
		}
		return nil
	})
	found, err := c.Containers(t.Context())
	if err != nil || len(found) != 1 || found[0].Deployment != id || found[0].Project != "shop" || found[0].Image != d.Artifact.Image.ID {
		t.Errorf("%+v %v", found, err)
	}
}

// The project file in the source is read for the selected environment, and the request overrides it. The file is not
// read if the request is complete.
func TestInspectReadsTheProjectFile(t *testing.T) {
	s := sources{}
	file := "project: shop\nport: 9000\nenv:\n  MODE: calm\nenvironments:\n  production:\n    port: 9100\n    health:\n      path: /live\n"
	for _, c := range []struct {
		name, environment, requested string
		files                        map[string][]byte
		want                         fsm.ArtifactKind
		port                         int
		code                         errs.Code
	}{
		{name: "image", requested: "{}", files: map[string][]byte{"Dockerfile": nil, "kontiki.yaml": []byte(file)}, want: fsm.ArtifactImage, port: 9000},
		{name: "overlay", environment: "production", requested: "{}", files: map[string][]byte{"Dockerfile": nil, "kontiki.yaml": []byte(file)}, want: fsm.ArtifactImage, port: 9100},
		{name: "asked for", environment: "production", requested: `{"port":8000}`, files: map[string][]byte{"Dockerfile": nil, "kontiki.yaml": []byte(file)}, want: fsm.ArtifactImage, port: 8000},
		{name: "complete", files: map[string][]byte{"index.html": nil, "kontiki.yaml": []byte("nonsense: [")}, want: fsm.ArtifactStatic},
		{name: "no project file", requested: "{}", files: map[string][]byte{"index.html": nil}, want: fsm.ArtifactStatic},
		{name: "output", requested: "{}", files: map[string][]byte{"public/index.html": nil, "kontiki.yaml": []byte("project: shop\nbuild:\n  output: public\n")}, want: fsm.ArtifactStatic},
		{name: "bad project file", requested: "{}", files: map[string][]byte{"index.html": nil, "kontiki.yaml": []byte("nme: shop\n")}, code: errs.Invalid},
		{name: "unknown environment", environment: "moon", requested: "{}", files: map[string][]byte{"index.html": nil, "kontiki.yaml": []byte(file)}, code: errs.Invalid},
		{name: "nothing", requested: "{}", files: map[string][]byte{"README": []byte("x")}, code: errs.NoIndex},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "tree.tar")
			if err := os.WriteFile(path, dockertest.Tree(t, c.files), 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := os.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			d := &fsm.Deployment{Source: fsm.Source{Type: fsm.SourceUpload, Format: string(source.Tar)}, Spec: fsm.DefaultSpec()}
			d.Requested, d.Environment = []byte(c.requested), c.environment
			found, err := s.Inspect(t.Context(), f, d)
			if errs.CodeOf(err) != c.code {
				t.Fatalf("%v", err)
			}
			if c.code == "" && found.Kind != c.want || found.Spec != nil && c.port != 0 && (found.Spec.Container.Port != c.port || found.Env["MODE"] != "calm") ||
				c.port != 0 && found.Spec == nil || c.want == fsm.ArtifactStatic && (found.Site == nil || found.Site.Files != 1) {
				t.Errorf("%+v, spec %+v", found, found.Spec)
			}
		})
	}
}

// A local repository is cloned only if the current source rules allow it, and the clone is cleaned up.
func TestCloneAsksTheRulesOfTheMoment(t *testing.T) {
	rules := fsm.SourceRules{Limit: 1 << 20}
	s := sources{dir: filepath.Join(t.TempDir(), "clones"), rules: func() fsm.SourceRules { return rules }}
	for _, code := range []errs.Code{errs.Policy, errs.GitFailed} {
		_, err := s.Clone(t.Context(), fsm.Git{URL: filepath.Join(t.TempDir(), "none")}, credential.Credential{}, func(string, int) {})
		if errs.CodeOf(err) != code {
			t.Errorf("%v, want %s", err, code)
		}
		rules.Local = true
	}
	if left, err := os.ReadDir(s.dir); err == nil && len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// A stalled response body times out.
func TestAStalledImageIsGivenUp(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	defer w.Close()
	s := &steady{ReadCloser: r, cancel: cancel, late: time.AfterFunc(time.Millisecond, cancel)}
	<-ctx.Done()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
