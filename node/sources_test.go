package node

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/secret/credential"
)

// treeOf returns an archive of a source tree.
func treeOf(t *testing.T, files map[string]string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "tree.tar"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	w := tar.NewWriter(f)
	for name, content := range files {
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return f
}

// asking returns a deployment of an uploaded tar with the requested spec. nil means that the spec was complete.
func asking(t *testing.T, environment string, asked *api.Spec) *fsm.Deployment {
	t.Helper()
	d := &fsm.Deployment{ID: "d1", Project: "p", Source: fsm.Source{Type: fsm.SourceUpload, Format: "tar"}, Spec: fsm.DefaultSpec()}
	d.Environment = environment
	d.Spec.Env = map[string]fsm.Sealed{"SEALED": {Key: "k", Box: []byte("x")}}
	if asked != nil {
		b, err := json.Marshal(asked)
		if err != nil {
			t.Fatal(err)
		}
		d.Requested, d.Spec = b, asked.Over(d.Spec)
	}
	return d
}

func ptr[T any](v T) *T { return &v }

func TestWhatIsAskedForGoesOverTheProjectFileOverTheDefaults(t *testing.T) {
	tree := treeOf(t, map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": `
port: 8000
replicas: 2
env: {A: file, B: file}
health: {path: /file, retries: 9}
environments:
  live: {replicas: 3, env: {B: live}, health: {retries: 8}}
`})
	asked := &api.Spec{Port: ptr(9000), Health: &api.HealthSpec{Timeout: ptr(fsm.Millis(1000))}}
	found, err := sources{}.Inspect(t.Context(), tree, asking(t, "live", asked))
	if err != nil {
		t.Fatal(err)
	}
	want := fsm.DefaultSpec()
	want.Container.Port, want.Replicas = 9000, 3
	want.Health.Path, want.Health.Retries, want.Health.Timeout = "/file", 8, 1000
	if diff := cmp.Diff(agent.Inspection{Kind: fsm.ArtifactImage, Spec: &want, Env: map[string]string{"A": "file", "B": "live"}}, found); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	// With a complete spec, the project file is not read.
	complete, err := sources{}.Inspect(t.Context(), treeOf(t, map[string]string{"Dockerfile": "x", "kontiki.yaml": "nonsense: ["}), asking(t, "", nil))
	if diff := cmp.Diff(agent.Inspection{Kind: fsm.ArtifactImage}, complete); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

// A request can unset the project file's runtime settings. Settings that it omits are kept.
func TestARequestTakesBackWhatTheProjectFileSays(t *testing.T) {
	tree := treeOf(t, map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": "init: true\nread_only: true\nuser: app\nshm_size: 128MiB\ntmpfs: /tmp\n"})
	for request, want := range map[string]fsm.Runtime{
		`{}`: {Init: true, ReadOnly: true, User: "app", ShmSize: 128 << 20, Tmpfs: []string{"/tmp"}},
		`{"runtime": {"init": false, "read_only": false}}`:         {User: "app", ShmSize: 128 << 20, Tmpfs: []string{"/tmp"}},
		`{"runtime": {"user": "", "shm_size": 0, "tmpfs": []}}`:    {Init: true, ReadOnly: true, Tmpfs: []string{}},
		`{"runtime": {"read_only": true, "entrypoint": ["/app"]}}`: {Init: true, ReadOnly: true, User: "app", ShmSize: 128 << 20, Tmpfs: []string{"/tmp"}, Entrypoint: []string{"/app"}},
	} {
		var asked api.Spec
		if err := json.Unmarshal([]byte(request), &asked); err != nil {
			t.Fatal(err)
		}
		found, err := sources{}.Inspect(t.Context(), tree, asking(t, "", &asked))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, found.Spec.Container.Runtime); diff != "" {
			t.Errorf("%s (-want +got):\n%s", request, diff)
		}
	}
}

// Programs written for commit 112726b send empty lists for what they leave to the project file.
func TestAnEmptyListLeavesWhatTheProjectFileSays(t *testing.T) {
	tree := treeOf(t, map[string]string{"Dockerfile": "FROM scratch",
		"kontiki.yaml": "domains: a.example.org\ncommand: [a]\nvolumes: [\"a:/a\"]\nhealth: {type: command, command: [b]}\n"})
	var asked api.Spec
	if err := json.Unmarshal([]byte(`{"domains": [], "command": [], "volumes": [], "health": {"command": []}}`), &asked); err != nil {
		t.Fatal(err)
	}
	found, err := sources{}.Inspect(t.Context(), tree, asking(t, "", &asked))
	if err != nil {
		t.Fatal(err)
	}
	if s := found.Spec; len(s.Domains) != 1 || len(s.Container.Command) != 1 || len(s.Container.Volumes) != 1 || len(s.Health.Command) != 1 {
		t.Errorf("the project file's are lost: %+v", s)
	}
}

func TestTheProjectFileSaysWhatTheTreeIs(t *testing.T) {
	for name, tt := range map[string]struct {
		files       map[string]string
		environment string
		kind        fsm.ArtifactKind
		code        errs.Code
		says        string
	}{
		"output":         {map[string]string{"Dockerfile": "x", "dist/index.html": "x", "kontiki.yaml": "build: {output: dist}"}, "", fsm.ArtifactStatic, "", ""},
		"dockerfile":     {map[string]string{"index.html": "x", "a/Dockerfile": "x", "kontiki.yaml": "build: {dockerfile: a/Dockerfile}"}, "", fsm.ArtifactImage, "", ""},
		"no file":        {map[string]string{"index.html": "x"}, "", fsm.ArtifactStatic, "", ""},
		"unknown key":    {map[string]string{"index.html": "x", "kontiki.yaml": "prt: 1"}, "", "", errs.Invalid, "kontiki.yaml:1:prt: unknown key"},
		"no environment": {map[string]string{"index.html": "x"}, "live", "", errs.Invalid, "the source has no kontiki.yaml"},
		"other one":      {map[string]string{"index.html": "x", "kontiki.yaml": "environments: {a: }"}, "live", "", errs.Invalid, "it has: a"},
		"variable":       {map[string]string{"index.html": "x", "kontiki.yaml": "env: {A: \"${HOME}\"}"}, "", "", errs.Invalid, "not available on a node"},
		"neither":        {map[string]string{"main.go": "x"}, "", "", errs.NoIndex, "looked for Dockerfile and index.html"},
		"together bad":   {map[string]string{"Dockerfile": "x", "kontiki.yaml": "volumes: [\"d:/d\"]"}, "", "", errs.Invalid, "several replicas"},
	} {
		t.Run(name, func(t *testing.T) {
			asked := &api.Spec{}
			if name == "together bad" {
				asked.Replicas = ptr(fsm.Replicas(2))
			}
			found, err := sources{}.Inspect(t.Context(), treeOf(t, tt.files), asking(t, tt.environment, asked))
			if found.Kind != tt.kind || err == nil != (tt.code == "") || err != nil && (errs.CodeOf(err) != tt.code || !strings.Contains(err.Error(), tt.says)) {
				t.Errorf("%q, %s: %v", found.Kind, errs.CodeOf(err), err)
			}
		})
	}
}

func TestACloneIsUnderTheRulesOfTheMoment(t *testing.T) {
	dir, clones := t.TempDir(), filepath.Join(t.TempDir(), clonesDir)
	for _, args := range [][]string{{"init", "-q", "-b", "main"}, {"add", "-A"}, {"-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-q", "-m", "x"}} {
		if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	rules := fsm.SourceRules{Limit: 1 << 20}
	s := sources{dir: clones, rules: func() fsm.SourceRules { return rules }}
	var said []string
	say := func(line string, _ int) { said = append(said, line) }
	if _, err := s.Clone(t.Context(), fsm.Git{URL: dir}, credential.Credential{}, say); errs.CodeOf(err) != errs.Policy {
		t.Errorf("before it is allowed: %v", err)
	}
	rules.Local = true
	tree, err := s.Clone(t.Context(), fsm.Git{URL: dir, Ref: "gone"}, credential.Credential{}, say)
	if errs.CodeOf(err) != errs.GitFailed {
		t.Errorf("a branch that is not there: %v, %v", tree, err)
	}
	if tree, err = s.Clone(t.Context(), fsm.Git{URL: dir, Ref: "main"}, credential.Credential{}, say); err != nil {
		t.Fatal(err)
	}
	// Once resolved, the same commit is fetched regardless of later changes to the branch.
	again, err := s.Clone(t.Context(), fsm.Git{URL: dir, Ref: "gone", Commit: tree.Commit}, credential.Credential{}, say)
	if err != nil || again.Commit != tree.Commit {
		t.Fatalf("%+v, %v", again, err)
	}
	one, err1 := io.ReadAll(tree.Archive)
	two, err2 := io.ReadAll(again.Archive)
	if err := errors.Join(err1, err2, tree.Archive.Close(), again.Archive.Close()); err != nil || !bytes.Equal(one, two) || len(said) == 0 {
		t.Errorf("%v, equal %t, said %q", err, bytes.Equal(one, two), said)
	}
	if left, err := os.ReadDir(clones); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestASiteOfAnOutputDirectory(t *testing.T) {
	tree := treeOf(t, map[string]string{"dist/index.html": "x", "dist/a.css": "y", "kontiki.yaml": "z"})
	m, err := sites{}.Manifest(t.Context(), tree, "tar", "dist")
	if err != nil || m.Files != 2 || m.Bytes != 2 {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err := (sites{}).Manifest(t.Context(), tree, "tar", ""); errs.CodeOf(err) != errs.NoIndex {
		t.Errorf("without: %v", err)
	}
}

// A project file in the source can only use a credential that a request named, for this deployment or for the live one.
func TestATreeChoosesNoCredential(t *testing.T) {
	tree := map[string]string{"a/Dockerfile": "FROM registry.example.org/base", "kontiki.yaml": "build: {dockerfile: a/Dockerfile, credential: base}\nenvironments:\n  other: {build: {credential: other}}"}
	served := sources{approved: func(project, credential string) bool { return project == "p" && credential == "base" }}
	for name, tt := range map[string]struct {
		s           sources
		environment string
		asked       api.Spec
		want        string // the credential, "" when it is refused
	}{
		"nobody has":                   {sources{}, "", api.Spec{}, ""},
		"for this version":             {sources{}, "", api.Spec{Build: &fsm.Build{Credential: "base"}}, "base"},
		"another for this version":     {sources{}, "", api.Spec{Build: &fsm.Build{Credential: "mine"}}, "mine"}, // the request overrides the file
		"a whole build":                {sources{}, "", api.Spec{Build: &fsm.Build{Credential: "mine", Dockerfile: "a/Dockerfile"}}, "mine"},
		"for what serves":              {served, "", api.Spec{}, "base"},
		"by an overlay":                {served, "other", api.Spec{}, ""},
		"by an overlay, at the door":   {served, "other", api.Spec{Build: &fsm.Build{Credential: "other"}}, "other"},
		"a build that says no such":    {served, "", api.Spec{Build: &fsm.Build{Dockerfile: "a/Dockerfile", NoCache: true}}, "-"},
		"a build of the file's, twice": {served, "", api.Spec{Build: &fsm.Build{Credential: "base"}}, "base"},
	} {
		t.Run(name, func(t *testing.T) {
			found, err := tt.s.Inspect(t.Context(), treeOf(t, tree), asking(t, tt.environment, &tt.asked))
			if tt.want == "" {
				if e := errs.From(err); err == nil || e.Code != errs.Policy || e.Field != "build.credential" || !strings.Contains(e.Hint, "--build-credential") {
					t.Errorf("%+v: %v", found.Spec, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if b := found.Spec.Build; b.Credential != strings.TrimPrefix(tt.want, "-") || b.Dockerfile != "a/Dockerfile" {
				t.Errorf("the build is %+v", b)
			}
		})
	}
}

func TestFilesThatAreOnlyPointersAreSpokenOf(t *testing.T) {
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("ab", 32) + "\nsize 120034\n"
	for kind, files := range map[fsm.ArtifactKind]map[string]string{
		fsm.ArtifactStatic: {"index.html": "x", "a.png": pointer, "gone.png": pointer, ".kontikiignore": "gone.png\n"},
		fsm.ArtifactImage:  {"Dockerfile": "FROM scratch", "a.png": pointer, "gone.png": pointer, ".kontikiignore": "gone.png\n"},
	} {
		for instead, git := range map[string]*fsm.Git{"git lfs pull": nil, "--lfs": {URL: "https://git.example.org/x"}} {
			d := asking(t, "", nil)
			d.Source.Git = git
			found, err := sources{}.Inspect(t.Context(), treeOf(t, files), d)
			if err != nil || found.Kind != kind {
				t.Fatalf("%s: %+v, %v", kind, found, err)
			}
			if len(found.Warnings) != 1 || !strings.Contains(found.Warnings[0], "1 file is a Git LFS pointer, not the actual content: a.png; ") || !strings.Contains(found.Warnings[0], instead) {
				t.Errorf("%s: %q, want %s", kind, found.Warnings, instead)
			}
		}
	}
}
