package build

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/agent"
	"kontiki/internal/base/testtier"
	"kontiki/internal/secret/credential"
	"kontiki/internal/source"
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

// uploadOf returns a deployment of an uploaded tar with the requested spec. nil means that the spec was complete.
func uploadOf(t *testing.T, environment string, requested *api.Spec) *fsm.Deployment {
	t.Helper()
	d := &fsm.Deployment{ID: "d1", Project: "p", Source: fsm.Source{Type: fsm.SourceUpload, Format: "tar"}, Spec: fsm.DefaultSpec()}
	d.Environment = environment
	d.Spec.Env = map[string]fsm.Sealed{"SEALED": {Key: "k", Box: []byte("x")}}
	if requested != nil {
		b, err := json.Marshal(requested)
		if err != nil {
			t.Fatal(err)
		}
		d.Requested, d.Spec = b, requested.Over(d.Spec)
	}
	return d
}

//go:fix inline
func ptr[T any](v T) *T { return new(v) }

func TestRequestOverridesProjectFileAndDefaults(t *testing.T) {
	tree := treeOf(t, map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": `
port: 8000
replicas: 2
env: {A: file, B: file}
health: {path: /file, retries: 9}
environments:
  live: {replicas: 3, env: {B: live}, health: {retries: 8}}
`})
	requested := &api.Spec{Port: new(9000), Health: &api.HealthSpec{Timeout: ptr(fsm.Millis(1000))}}
	found, err := Sources{}.Inspect(t.Context(), tree, uploadOf(t, "live", requested))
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
	complete, err := Sources{}.Inspect(t.Context(), treeOf(t, map[string]string{"Dockerfile": "x", "kontiki.yaml": "nonsense: ["}), uploadOf(t, "", nil))
	if diff := cmp.Diff(agent.Inspection{Kind: fsm.ArtifactImage}, complete); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

// A request can unset the project file's runtime settings. Settings that it omits are kept.
func TestRequestUnsetsProjectFileSettings(t *testing.T) {
	tree := treeOf(t, map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": "init: true\nread_only: true\nuser: app\nshm_size: 128MiB\ntmpfs: /tmp\n"})
	for request, want := range map[string]fsm.Runtime{
		`{}`: {Init: true, ReadOnly: true, User: "app", ShmSize: 128 << 20, Tmpfs: []string{"/tmp"}},
		`{"runtime": {"init": false, "read_only": false}}`:         {User: "app", ShmSize: 128 << 20, Tmpfs: []string{"/tmp"}},
		`{"runtime": {"user": "", "shm_size": 0, "tmpfs": []}}`:    {Init: true, ReadOnly: true, Tmpfs: []string{}},
		`{"runtime": {"read_only": true, "entrypoint": ["/app"]}}`: {Init: true, ReadOnly: true, User: "app", ShmSize: 128 << 20, Tmpfs: []string{"/tmp"}, Entrypoint: []string{"/app"}},
	} {
		var requested api.Spec
		if err := json.Unmarshal([]byte(request), &requested); err != nil {
			t.Fatal(err)
		}
		found, err := Sources{}.Inspect(t.Context(), tree, uploadOf(t, "", &requested))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, found.Spec.Container.Runtime); diff != "" {
			t.Errorf("%s (-want +got):\n%s", request, diff)
		}
	}
}

// Programs written for version 0.1.0 send empty lists for what they leave to the project file.
func TestEmptyListKeepsProjectFileSettings(t *testing.T) {
	tree := treeOf(t, map[string]string{"Dockerfile": "FROM scratch",
		"kontiki.yaml": "domains: a.example.org\ncommand: [a]\nvolumes: [\"a:/a\"]\nhealth: {type: command, command: [b]}\n"})
	var requested api.Spec
	if err := json.Unmarshal([]byte(`{"domains": [], "command": [], "volumes": [], "health": {"command": []}}`), &requested); err != nil {
		t.Fatal(err)
	}
	found, err := Sources{}.Inspect(t.Context(), tree, uploadOf(t, "", &requested))
	if err != nil {
		t.Fatal(err)
	}
	if s := found.Spec; len(s.Domains) != 1 || len(s.Container.Command) != 1 || len(s.Container.Volumes) != 1 || len(s.Health.Command) != 1 {
		t.Errorf("the project file's settings are lost: %+v", s)
	}
}

func TestProjectFileSelectsArtifactKind(t *testing.T) {
	for name, tt := range map[string]struct {
		files       map[string]string
		environment string
		kind        fsm.ArtifactKind
		code        errs.Code
		message     string
	}{
		"output":              {map[string]string{"Dockerfile": "x", "dist/index.html": "x", "kontiki.yaml": "build: {output: dist}"}, "", fsm.ArtifactStatic, "", ""},
		"dockerfile":          {map[string]string{"index.html": "x", "a/Dockerfile": "x", "kontiki.yaml": "build: {dockerfile: a/Dockerfile}"}, "", fsm.ArtifactImage, "", ""},
		"no file":             {map[string]string{"index.html": "x"}, "", fsm.ArtifactStatic, "", ""},
		"unknown key":         {map[string]string{"index.html": "x", "kontiki.yaml": "prt: 1"}, "", "", errs.Invalid, "kontiki.yaml:1:prt: unknown key"},
		"no environment":      {map[string]string{"index.html": "x"}, "live", "", errs.Invalid, "the source has no kontiki.yaml"},
		"unknown environment": {map[string]string{"index.html": "x", "kontiki.yaml": "environments: {a: }"}, "live", "", errs.Invalid, "the file defines: a"},
		"variable":            {map[string]string{"index.html": "x", "kontiki.yaml": "env: {A: \"${HOME}\"}"}, "", "", errs.Invalid, "read on a cluster node"},
		"neither":             {map[string]string{"main.go": "x"}, "", "", errs.NoIndex, "looked for Dockerfile and index.html"},
		"invalid combination": {map[string]string{"Dockerfile": "x", "kontiki.yaml": "volumes: [\"d:/d\"]"}, "", "", errs.Invalid, "several replicas"},
	} {
		t.Run(name, func(t *testing.T) {
			requested := &api.Spec{}
			if name == "invalid combination" {
				requested.Replicas = ptr(fsm.Replicas(2))
			}
			found, err := Sources{}.Inspect(t.Context(), treeOf(t, tt.files), uploadOf(t, tt.environment, requested))
			if found.Kind != tt.kind || err == nil != (tt.code == "") || err != nil && (errs.CodeOf(err) != tt.code || !strings.Contains(err.Error(), tt.message)) {
				t.Errorf("%q, %s: %v", found.Kind, errs.CodeOf(err), err)
			}
		})
	}
}

func TestBuildContextIsTheSubfolder(t *testing.T) {
	tree := treeOf(t, map[string]string{"kontiki.yaml": "build: ./api", "Dockerfile": "other", "api/Dockerfile": "x", "api/main.go": "x", "web/index.html": "x"})
	d := uploadOf(t, "", &api.Spec{})
	found, err := Sources{}.Inspect(t.Context(), tree, d)
	if err != nil || found.Kind != fsm.ArtifactImage || found.Spec.Build.DockerfileInContext() != "Dockerfile" {
		t.Fatalf("%+v, %v", found, err)
	}
	var packed bytes.Buffer
	d.Spec = *found.Spec
	if err := (Sources{}).Context(t.Context(), tree, d, &packed); err != nil {
		t.Fatal(err)
	}
	var names []string
	for r := tar.NewReader(&packed); ; {
		h, err := r.Next()
		if err != nil {
			break
		}
		names = append(names, h.Name)
	}
	if slices.Sort(names); !slices.Equal(names, []string{"Dockerfile", "main.go"}) {
		t.Errorf("the context has %q", names)
	}
}

func TestCloneFetchesResolvedCommit(t *testing.T) {
	testtier.Slow(t)
	dir, clones := t.TempDir(), filepath.Join(t.TempDir(), "clones")
	for _, args := range [][]string{{"init", "-q", "-b", "main"}, {"add", "-A"}, {"-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-q", "-m", "x"}} {
		if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	rules := fsm.SourceRules{Limit: 1 << 20}
	s := Sources{dir: clones, rules: func() fsm.SourceRules { return rules }}
	var message []string
	progress := func(line string, _ int) { message = append(message, line) }
	if _, err := s.Clone(t.Context(), &fsm.Deployment{Project: "app"}, fsm.Git{URL: dir}, credential.Credential{}, progress); errs.CodeOf(err) != errs.Policy {
		t.Errorf("before it is allowed: %v", err)
	}
	rules.Local = true
	tree, err := s.Clone(t.Context(), &fsm.Deployment{Project: "app"}, fsm.Git{URL: dir, Ref: "gone"}, credential.Credential{}, progress)
	if errs.CodeOf(err) != errs.GitFailed {
		t.Errorf("a missing branch: %v, %v", tree, err)
	}
	if tree, err = s.Clone(t.Context(), &fsm.Deployment{Project: "app"}, fsm.Git{URL: dir, Ref: "main"}, credential.Credential{}, progress); err != nil {
		t.Fatal(err)
	}
	// Once resolved, the same commit is fetched regardless of later changes to the branch.
	again, err := s.Clone(t.Context(), &fsm.Deployment{Project: "app"}, fsm.Git{URL: dir, Ref: "gone", Commit: tree.Commit}, credential.Credential{}, progress)
	if err != nil || again.Commit != tree.Commit {
		t.Fatalf("%+v, %v", again, err)
	}
	one, err1 := io.ReadAll(tree.Archive)
	two, err2 := io.ReadAll(again.Archive)
	if err := errors.Join(err1, err2, tree.Archive.Close(), again.Archive.Close()); err != nil || !bytes.Equal(one, two) || len(message) == 0 {
		t.Errorf("%v, equal %t, progress %q", err, bytes.Equal(one, two), message)
	}
	if left, err := os.ReadDir(clones); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// A project file in the source can only use a credential that a request named, for this deployment or for the live one.
func TestProjectFileCannotChooseCredential(t *testing.T) {
	tree := map[string]string{"a/Dockerfile": "FROM registry.example.org/base", "kontiki.yaml": "build: {dockerfile: a/Dockerfile, credential: base}\nenvironments:\n  other: {build: {credential: other}}"}
	served := Sources{approved: func(project, credential string) bool { return project == "p" && credential == "base" }}
	for name, tt := range map[string]struct {
		s           Sources
		environment string
		requested   api.Spec
		want        string // the credential, "" when it is refused
	}{
		"not allowed":                     {Sources{}, "", api.Spec{}, ""},
		"allowed by the request":          {Sources{}, "", api.Spec{Build: &fsm.Build{Credential: "base"}}, "base"},
		"replaced by the request":         {Sources{}, "", api.Spec{Build: &fsm.Build{Credential: "mine"}}, "mine"}, // the request overrides the file
		"complete build settings":         {Sources{}, "", api.Spec{Build: &fsm.Build{Credential: "mine", Dockerfile: "a/Dockerfile"}}, "mine"},
		"used by the live deployment":     {served, "", api.Spec{}, "base"},
		"by an overlay":                   {served, "other", api.Spec{}, ""},
		"overlay, allowed by the request": {served, "other", api.Spec{Build: &fsm.Build{Credential: "other"}}, "other"},
		"build settings without one":      {served, "", api.Spec{Build: &fsm.Build{Dockerfile: "a/Dockerfile", NoCache: true}}, "-"},
		"allowed in both ways":            {served, "", api.Spec{Build: &fsm.Build{Credential: "base"}}, "base"},
	} {
		t.Run(name, func(t *testing.T) {
			found, err := tt.s.Inspect(t.Context(), treeOf(t, tree), uploadOf(t, tt.environment, &tt.requested))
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

func TestLFSPointersCauseWarning(t *testing.T) {
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("ab", 32) + "\nsize 120034\n"
	for kind, files := range map[fsm.ArtifactKind]map[string]string{
		fsm.ArtifactStatic: {"index.html": "x", "a.png": pointer, "gone.png": pointer, ".kontikiignore": "gone.png\n"},
		fsm.ArtifactImage:  {"Dockerfile": "FROM scratch", "a.png": pointer, "gone.png": pointer, ".kontikiignore": "gone.png\n"},
	} {
		for fix, git := range map[string]*fsm.Git{"git lfs pull": nil, "--lfs": {URL: "https://git.example.org/x"}} {
			d := uploadOf(t, "", nil)
			d.Source.Git = git
			found, err := Sources{}.Inspect(t.Context(), treeOf(t, files), d)
			if err != nil || found.Kind != kind {
				t.Fatalf("%s: %+v, %v", kind, found, err)
			}
			if len(found.Warnings) != 1 || !strings.Contains(found.Warnings[0], "1 file is a Git LFS pointer, not the actual content: a.png; ") || !strings.Contains(found.Warnings[0], fix) {
				t.Errorf("%s: %q, want %s", kind, found.Warnings, fix)
			}
		}
	}
}

// The project file in the source is read for the selected environment, and the request overrides it. The file is not
// read if the request is complete.
func TestInspectReadsTheProjectFile(t *testing.T) {
	s := Sources{}
	file := "project: shop\nport: 9000\nenv:\n  MODE: calm\nenvironments:\n  production:\n    port: 9100\n    health:\n      path: /live\n"
	for _, c := range []struct {
		name, environment, requested string
		files                        map[string]string
		want                         fsm.ArtifactKind
		port                         int
		code                         errs.Code
	}{
		{name: "image", requested: "{}", files: map[string]string{"Dockerfile": "", "kontiki.yaml": file}, want: fsm.ArtifactImage, port: 9000},
		{name: "overlay", environment: "production", requested: "{}", files: map[string]string{"Dockerfile": "", "kontiki.yaml": file}, want: fsm.ArtifactImage, port: 9100},
		{name: "asked for", environment: "production", requested: `{"port":8000}`, files: map[string]string{"Dockerfile": "", "kontiki.yaml": file}, want: fsm.ArtifactImage, port: 8000},
		{name: "complete", files: map[string]string{"index.html": "", "kontiki.yaml": "nonsense: ["}, want: fsm.ArtifactStatic},
		{name: "no project file", requested: "{}", files: map[string]string{"index.html": ""}, want: fsm.ArtifactStatic},
		{name: "output", requested: "{}", files: map[string]string{"public/index.html": "", "kontiki.yaml": "project: shop\nbuild:\n  output: public\n"}, want: fsm.ArtifactStatic},
		{name: "bad project file", requested: "{}", files: map[string]string{"index.html": "", "kontiki.yaml": "nme: shop\n"}, code: errs.Invalid},
		{name: "unknown environment", environment: "moon", requested: "{}", files: map[string]string{"index.html": "", "kontiki.yaml": file}, code: errs.Invalid},
		{name: "short name", requested: "{}", files: map[string]string{"index.html": "", "kontiki.yml": "", ".kontikiignore": "!*.yml\n/kontiki.yml\n"}, want: fsm.ArtifactStatic},
		{name: "published project file", requested: "{}", files: map[string]string{"index.html": "", "kontiki.yml": "", ".kontikiignore": "!*.yml\n"}, code: errs.Invalid},
		{name: "published env file", requested: "{}", files: map[string]string{"index.html": "", "live.env": "A=1", "kontiki.yaml": "environments: {live: {env_file: ./live.env}}"}, code: errs.Invalid},
		{name: "ignored env file", requested: "{}", files: map[string]string{"index.html": "", "live.env": "A=1", ".kontikiignore": "*.env", "kontiki.yaml": "environments: {live: {env_file: live.env}}"}, want: fsm.ArtifactStatic},
		{name: "nothing", requested: "{}", files: map[string]string{"README": "x"}, code: errs.NoIndex},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := treeOf(t, c.files)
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
func TestCloneUsesCurrentSourceRules(t *testing.T) {
	rules := fsm.SourceRules{Limit: 1 << 20}
	s := Sources{dir: filepath.Join(t.TempDir(), "clones"), rules: func() fsm.SourceRules { return rules }}
	for _, code := range []errs.Code{errs.Policy, errs.GitFailed} {
		_, err := s.Clone(t.Context(), &fsm.Deployment{Project: "app"}, fsm.Git{URL: filepath.Join(t.TempDir(), "none")}, credential.Credential{}, func(string, int) {})
		if errs.CodeOf(err) != code {
			t.Errorf("%v, want %s", err, code)
		}
		rules.Local = true
	}
	if left, err := os.ReadDir(s.dir); err == nil && len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// Below the level that supports rules, they have no effect, and unsupported lines produce no warning.
func TestRuleWarningsRequireLevel5(t *testing.T) {
	files := map[string]string{"site/index.html": "x", "site/_redirects": "/a /b Country=at"}
	for level, want := range map[fsm.Level]int{fsm.Level4: 0, fsm.Level5: 1} {
		found, err := Sources{level: func() fsm.Level { return level }}.Inspect(t.Context(), treeOf(t, files), uploadOf(t, "", nil))
		if err != nil || !found.Site.Rules || len(found.Warnings) != want {
			t.Errorf("level %d: %+v, %v", level, found, err)
		}
	}
}

// A deployment stores only the beginning of a long list of warnings.
func TestProjectFileRemovalsListAccessRulesFirst(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Domains, spec.Edge.Access.Networks = []string{"old.example.org"}, []string{"10.0.0.0/8"}
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	log.DeployImage(t, "shop", "n1", spec)
	d := uploadOf(t, "", &api.Spec{})
	d.Project, d.Number = "shop", 2
	found, err := Sources{state: log.State}.Inspect(t.Context(), treeOf(t, map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": "domains: new.example.org"}), d)
	want := []string{"remove all access restrictions: the project will be public", "remove domain old.example.org"}
	if err != nil || !slices.Equal(found.Warnings, want) {
		t.Errorf("warnings are %q (%v), want %q", found.Warnings, err, want)
	}
}

func TestAStaticSiteWarnsOfJobs(t *testing.T) {
	files := map[string]string{"index.html": "x", "kontiki.yaml": "jobs: {report: {command: report}}"}
	found, err := Sources{}.Inspect(t.Context(), treeOf(t, files), uploadOf(t, "", &api.Spec{}))
	if err != nil || len(found.Warnings) != 1 || !strings.HasPrefix(found.Warnings[0], "jobs are ignored") {
		t.Errorf("warnings are %q (%v)", found.Warnings, err)
	}
}
