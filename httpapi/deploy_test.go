package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"mime/multipart"
	"net/textproto"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

const canary = "canary-51f0c9-do-not-tell"

//go:fix inline
func pointer[T any](v T) *T { return new(v) }

func TestGitDeploymentRequest(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	spec := api.Spec{Port: new(8080), Env: map[string]string{"PASSWORD": canary}, Health: &api.HealthSpec{Path: new("/healthz")},
		Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	d, err := c.DeploySource(t.Context(), "app", api.Deploy{Create: true, Label: "v1", Environment: "staging",
		Git: &fsm.Git{URL: "https://git.example.org/app.git", Ref: "main", Submodules: true}, Spec: spec})
	if err != nil {
		t.Fatal(err)
	}
	if d.Source.Type != fsm.SourceGit || d.Source.Git.Ref != "main" || !d.Source.Git.Submodules || d.Source.Label != "v1" || d.Environment != "staging" || d.Preview {
		t.Errorf("deployment %+v", d)
	}
	kept := g.replicas[0].State().Deployment(d.ID)
	if s := kept.Spec; s.Container.Port != 8080 || s.Health.Path != "/healthz" || s.Health.Retries != 3 || len(s.Container.Volumes) != 1 || s.Replicas != fsm.ReplicasAuto {
		t.Errorf("spec %+v", s)
	}
	if clear, err := g.replicas[0].OpenSecret(t.Context(), "env/PASSWORD", kept.Spec.Env["PASSWORD"]); err != nil || clear != canary {
		t.Errorf("the sealed value opens to %q, %v", clear, err)
	}
	var requested api.Spec
	if err := json.Unmarshal(kept.Requested, &requested); err != nil || requested.Env != nil || *requested.Port != 8080 || requested.Replicas != nil {
		t.Errorf("requested %s, %v", kept.Requested, err)
	}
	if text := read(t, g.ask(t, "GET", "/api/deployments/"+d.ID, "")); strings.Contains(text, canary) || !strings.Contains(text, `"PASSWORD":{"key":"key-1"}`) {
		t.Errorf("the answer is %s", text)
	}
	g.clear(t, canary)
}

func TestImageDeploymentRequest(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	d, err := c.DeploySource(t.Context(), "app", api.Deploy{Create: true, Preview: true, Complete: true, Image: &fsm.Image{Reference: "nginx:1.27", Pull: fsm.PullAlways}})
	if err != nil {
		t.Fatal(err)
	}
	if d.Source.Type != fsm.SourceImage || d.Source.Image.Reference != "docker.io/library/nginx:1.27" || d.Source.Image.Pull != fsm.PullAlways || !d.Preview {
		t.Errorf("deployment %+v", d)
	}
	if kept := g.replicas[0].State().Deployment(d.ID); len(kept.Requested) != 0 {
		t.Errorf("a complete spec leaves %s to be read with the project file", kept.Requested)
	}
}

func TestUploadWithASpec(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1, 0)
	content := archive(strings.Repeat("site ", 1000))
	up := client.Upload{Project: "app", Archive: bytes.NewReader(content), Deploy: api.Deploy{Create: true, Label: "v2",
		Spec: api.Spec{Env: map[string]string{"TOKEN": canary}, Build: &fsm.Build{Target: "final"}}}}
	var sent int64
	up.OnSent = func(n int64) { sent = n }
	d, err := c.DeployUpload(client.WithKey(t.Context(), "up"), up)
	if err != nil {
		t.Fatal(err)
	}
	if d.Source.Type != fsm.SourceUpload || d.Source.Digest != digestOf(string(content)) || d.Source.Size != int64(len(content)) || d.Spec.Build.Target != "final" || sent <= int64(len(content)) {
		t.Errorf("deployment %+v, %d bytes sent", d, sent)
	}
	again, err := c.DeployUpload(client.WithKey(t.Context(), "up"), up)
	if err != nil || again.ID != d.ID {
		t.Errorf("repeated: %s, %v", again.ID, err)
	}
	for what, change := range map[string]func(){
		"spec":    func() { up.Deploy.Spec.Env["TOKEN"] = "another" },
		"archive": func() { up.Deploy.Spec.Env["TOKEN"], up.Archive = canary, bytes.NewReader(archive("another")) },
	} {
		change()
		_, err := c.DeployUpload(client.WithKey(t.Context(), "up"), up)
		if errs.CodeOf(err) != errs.IdempotencyReuse {
			t.Errorf("another %s under the same key: %v", what, err)
		}
	}
	g.clear(t, canary)
}

// Requests that contain secret values are identified by a keyed digest, which cannot be brute-forced from the log.
func TestFingerprintsAreKeyed(t *testing.T) {
	var content []byte
	for name, change := range map[string]func(*httpapi.Deps){
		"by the token": nil,
		"by the cluster": func(d *httpapi.Deps) {
			d.Fingerprint = func(b []byte) []byte { content = b; return []byte("by the cluster's key") }
		},
	} {
		g := newGroup(t, 1, change)
		g.must(t, fsm.ProjectCreate{Name: "app"})
		const body = `{"set":{"PIN":"1234"}}`
		if res := g.ask(t, "PATCH", "/api/projects/app/env", body, "Idempotency-Key", "k"); res.StatusCode != 200 {
			t.Fatalf("%s: %s", name, read(t, res))
		}
		parts, err := json.Marshal([]any{[]string{"PATCH", "/api/projects/app/env"}, map[string]any{"set": map[string]string{"PIN": "1234"}}})
		if err != nil {
			t.Fatal(err)
		}
		g.clear(t, string(parts))
		if change != nil && !bytes.Equal(content, parts) {
			t.Errorf("the cluster's key was given %s, want %s", content, parts)
		}
	}
}

// parts builds a multipart form body.
func parts(t *testing.T, named ...string) (body, contentType string) {
	t.Helper()
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	if err := w.SetBoundary("frontier"); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(named); i += 2 {
		p, err := w.CreatePart(textproto.MIMEHeader{"Content-Disposition": {fmt.Sprintf("form-data; name=%q", named[i])}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.Write([]byte(named[i+1])); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String(), w.FormDataContentType()
}

func TestAPIRejectsInvalidSources(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.MaxUpload = 1000 })
	g.must(t, fsm.ProjectCreate{Name: "app"})
	g.must(t, fsm.CredentialSet{Name: "hub", Type: fsm.CredentialRegistry, Server: "registry.example.org", Secret: fsm.Sealed{Key: "key-1", Box: []byte("box:x")}})
	const path = "/api/projects/app/deployments"
	image := func(spec string) string { return `{"image":{"reference":"nginx"},"spec":{` + spec + `}}` }
	git := func(fields string) string { return `{"git":{` + fields + `}}` }
	for _, row := range []struct {
		name, body  string
		code        errs.Code
		field, says string
	}{
		{"git by another protocol", git(`"url":"ext::sh -c id"`), errs.Invalid, "git.url", ""},
		{"git like an option", git(`"url":"--upload-pack=id"`), errs.Invalid, "git.url", ""},
		{"branch like an option", git(`"url":"https://git.example.org/a.git","ref":"--exec=id"`), errs.Invalid, "git.ref", ""},
		{"local repository", git(`"url":"file:///srv/a.git"`), errs.Policy, "git.url", "sources.local"},
		{"private address", git(`"url":"https://127.0.0.1/a.git"`), errs.Policy, "git.url", "private"},
		{"credentials in the URL", git(`"url":"https://me:` + canary + `@git.example.org/a.git"`), errs.Invalid, "git.url", "credentials"},
		{"git without a URL", git(`"ref":"main"`), errs.Invalid, "git.url", ""},
		{"commit given", git(`"url":"https://git.example.org/a.git","commit":"` + strings.Repeat("a", 40) + `"`), errs.Invalid, "git.commit", "git.ref"},
		{"unknown credential", git(`"url":"https://git.example.org/a.git","credential":"none"`), errs.NotFound, "git.credential", "none"},
		{"credential of another kind", git(`"url":"https://git.example.org/a.git","credential":"hub"`), errs.Invalid, "git.credential", "registry"},
		{"unknown field of git", git(`"url":"https://git.example.org/a.git","brnch":"x","rf":"x"`), errs.UnknownField, "git.brnch", ""},
		{"two sources", `{"git":{"url":"https://git.example.org/a.git"},"image":{"reference":"nginx"}}`, errs.Invalid, "image", "either a git repository or an image"},

		{"mixed-case image", `{"image":{"reference":"Nginx"}}`, errs.Invalid, "image.reference", "lower case"},
		{"image as a URL", `{"image":{"reference":"https://x/y"}}`, errs.Invalid, "image.reference", ""},
		{"no image", `{"image":{}}`, errs.Invalid, "image.reference", ""},
		{"digest given", `{"image":{"reference":"nginx","digest":"sha256:` + strings.Repeat("a", 64) + `"}}`, errs.Invalid, "image.digest", "@sha256"},
		{"pull policy", `{"image":{"reference":"nginx","pull":"sometimes"}}`, errs.Invalid, "image.pull", "missing"},
		{"credential of another registry", `{"image":{"reference":"other.example.org/a","credential":"hub"}}`, errs.Invalid, "image.credential", "registry.example.org"},

		{"privileged", image(`"privileged":true`), errs.Policy, "spec.privileged", "access to the host"},
		{"privileged at the top", `{"image":{"reference":"nginx"},"privileged":true}`, errs.Policy, "privileged", ""},
		{"host network", image(`"network_mode":"host"`), errs.Policy, "spec.network_mode", ""},
		{"host network, otherwise written", image(`"networkMode":"host"`), errs.Policy, "spec.networkMode", ""},
		{"binds", image(`"binds":["/etc:/etc"]`), errs.Policy, "spec.binds", "named volume"},
		{"capabilities", image(`"cap_add":["SYS_ADMIN"]`), errs.Policy, "spec.cap_add", ""},
		{"devices", image(`"devices":["/dev/sda"]`), errs.Policy, "spec.devices", ""},
		{"host path as a volume", image(`"volumes":["/etc:/etc"]`), errs.Policy, "spec.volumes[0]", ""},
		{"host path as a volume's name", image(`"volumes":[{"name":"data","path":"/d"},{"name":"/etc","path":"/etc"}]`), errs.Policy, "spec.volumes[1].name", ""},
		{"a volume of type bind", image(`"volumes":[{"type":"bind","source":"/etc","path":"/etc"}]`), errs.Policy, "spec.volumes[0].type", ""},
		{"driver of a volume", image(`"volumes":[{"name":"a","path":"/a","driver_opts":{}}]`), errs.Policy, "spec.volumes[0].driver_opts", ""},
		{"a volume in the short form", image(`"volumes":["data:/data"]`), errs.InvalidJSON, "spec.volumes[0]", "object"},
		{"unknown field of a volume", image(`"volumes":[{"nme":"a","path":"/a"}]`), errs.UnknownField, "spec.volumes[0].nme", "did you mean name"},
		{"volumes that are none", image(`"volumes":{}`), errs.InvalidJSON, "spec.volumes", "array"},
		{"volume over a system path", image(`"volumes":[{"name":"a","path":"/proc/x"}]`), errs.Invalid, "spec.volumes", "/proc"},
		{"unknown field", image(`"prt":80`), errs.UnknownField, "spec.prt", "did you mean port"},
		{"port too high", image(`"port":70000`), errs.Invalid, "spec.port", "65535"},
		{"port below zero", image(`"port":-1`), errs.Invalid, "spec.port", "65535"},
		{"port zero", image(`"port":0`), errs.Invalid, "spec.port", "1 to 65535"},
		{"port as text", image(`"port":"http"`), errs.InvalidJSON, "spec.port", "an integer"},
		{"env name", image(`"env":{"A-B":"` + canary + `"}`), errs.Invalid, "spec.env.A-B", "letters"},
		{"empty env name", image(`"env":{"":"` + canary + `"}`), errs.Invalid, "spec.env.", ""},
		{"env name that begins with a digit", image(`"env":{"1A":"` + canary + `"}`), errs.Invalid, "spec.env.1A", ""},
		{"env value too long", image(`"env":{"A":"` + strings.Repeat("x", 32<<10+1) + `"}`), errs.Invalid, "spec.env.A", "32768"},
		{"env value with a zero byte", image(`"env":{"A":"` + canary + `\u0000"}`), errs.Invalid, "spec.env.A", "NUL byte"},
		{"env value that is a number", image(`"env":{"A":1}`), errs.InvalidJSON, "spec.env", "string"},
		{"health path", image(`"health":{"path":"http://localhost/healthz"}`), errs.Invalid, "spec.health.path", "slash"},
		{"zero timeout", image(`"health":{"timeout":"0s"}`), errs.Invalid, "spec.health", "above zero"},
		{"zero interval", image(`"health":{"interval":"0s"}`), errs.Invalid, "spec.health", "above zero"},
		{"zero retries", image(`"health":{"retries":0}`), errs.Invalid, "spec.health", "above zero"},
		{"timeout that is no duration", image(`"health":{"timeout":5}`), errs.InvalidJSON, "spec.health.timeout", "string"},
		{"health type", image(`"health":{"type":"ping"}`), errs.Invalid, "spec.health.type", "http, tcp"},
		{"replicas", image(`"replicas":1001`), errs.Invalid, "spec.replicas", "1 to 1000"},
		{"domain", image(`"domains":["nodots"]`), errs.Invalid, "spec.domains", "host name"},
		{"memory", image(`"resources":{"memory":1}`), errs.Invalid, "spec.resources.memory", "6 MiB"},
		{"stop grace", image(`"stop_grace":"-1s"`), errs.Invalid, "spec.stop_grace", "1h"},
		{"Dockerfile outside", `{"git":{"url":"https://git.example.org/a.git"},"spec":{"build":{"dockerfile":"../Dockerfile"}}}`, errs.Invalid, "spec.build.dockerfile", ""},
		{"environment", `{"image":{"reference":"nginx"},"environment":"../x"}`, errs.Invalid, "environment", ""},
		{"label", `{"image":{"reference":"nginx"},"label":"` + strings.Repeat("l", 201) + `"}`, errs.Invalid, "label", "200"},
	} {
		t.Run(row.name, func(t *testing.T) {
			before := g.length()
			e := refusal(t, g.ask(t, "POST", path, row.body))
			if e.Code != row.code || e.Field != row.field {
				t.Errorf("code %s, field %q, want %s, %q (%s)", e.Code, e.Field, row.code, row.field, e.Message)
			}
			if said := e.Message + " / " + e.Hint; !strings.Contains(said, row.says) || strings.Contains(said, canary) {
				t.Errorf("%q does not say %q, or says a secret", said, row.says)
			}
			if g.length() != before {
				t.Error("bad input reached the log")
			}
		})
	}
	g.clear(t, canary)
}

func TestBadForms(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.MaxUpload = 1000 })
	g.must(t, fsm.ProjectCreate{Name: "app"})
	whole := string(archive("x"))
	for _, row := range []struct {
		name  string
		parts []string
		code  errs.Code
		field string
	}{
		{"nothing", nil, errs.Invalid, "deployment"},
		{"archive first", []string{"archive", whole, "deployment", "{}"}, errs.Invalid, "deployment"},
		{"no archive", []string{"deployment", "{}"}, errs.Invalid, "archive"},
		{"another part", []string{"deployment", "{}", "file", whole}, errs.Invalid, "archive"},
		{"something behind", []string{"deployment", "{}", "archive", whole, "archive", whole}, errs.Invalid, "archive"},
		{"broken JSON", []string{"deployment", "{", "archive", whole}, errs.InvalidJSON, ""},
		{"unknown field", []string{"deployment", `{"labl":"x"}`, "archive", whole}, errs.UnknownField, "labl"},
		{"a source too", []string{"deployment", `{"image":{"reference":"nginx"}}`, "archive", whole}, errs.Invalid, "deployment"},
		{"privileged", []string{"deployment", `{"spec":{"privileged":true}}`, "archive", whole}, errs.Policy, "spec.privileged"},
		{"long JSON", []string{"deployment", `{"label":"` + strings.Repeat("x", 1<<20) + `"}`, "archive", whole}, errs.TooLarge, ""},
		{"empty archive", []string{"deployment", "{}", "archive", ""}, errs.InvalidArchive, ""},
		{"no archive at all", []string{"deployment", "{}", "archive", "hello"}, errs.InvalidArchive, ""},
		{"archive over the limit", []string{"deployment", "{}", "archive", string(archive(strings.Repeat("x", 1000)))}, errs.TooLarge, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			before := g.length()
			body, kind := parts(t, row.parts...)
			e := refusal(t, g.ask(t, "POST", "/api/projects/app/deployments", body, "Content-Type", kind))
			if e.Code != row.code || row.field != "" && e.Field != row.field {
				t.Errorf("code %s, field %q, want %s, %q (%s)", e.Code, e.Field, row.code, row.field, e.Message)
			}
			if g.length() != before {
				t.Error("bad input reached the log")
			}
		})
	}
	body, kind := parts(t, "deployment", "{}", "archive", whole)
	if e := refusal(t, g.ask(t, "POST", "/api/projects/app/deployments", body[:len(body)-30], "Content-Type", kind)); e.Code != errs.Invalid {
		t.Errorf("a form without its end: %+v", e)
	}
	if res := g.ask(t, "POST", "/api/projects/app/deployments", body, "Content-Type", kind); res.StatusCode != 201 {
		t.Errorf("a whole form: %s", read(t, res))
	}
	if e := refusal(t, g.ask(t, "POST", "/api/projects/nobody/deployments", body, "Content-Type", kind)); e.Code != errs.NotFound {
		t.Errorf("no such project: %+v", e)
	}
}

// A feature whose dependency is not configured is reported as unavailable, without a panic.
func TestWithoutApps(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.Apps = httpapi.Apps{} })
	g.must(t, fsm.ProjectCreate{Name: "app"})
	for _, row := range [][]string{
		{"POST", "/api/projects/app/deployments", `{"git":{"url":"https://git.example.org/a.git"}}`},
		{"POST", "/api/projects/app/deployments", `{"image":{"reference":"nginx"}}`},
		{"PATCH", "/api/projects/app/env", `{"set":{"A":"b"}}`},
		{"PUT", "/api/credentials/hub", `{"kind":"registry","server":"r.example.org","secret":"x"}`},
		{"PUT", "/api/projects/app/hook", `{"git":{"url":"https://git.example.org/a.git"}}`},
		{"POST", "/hooks/app", `{}`},
		{"POST", "/api/secrets/rotate", ""},
		{"GET", "/api/gc", ""},
		{"POST", "/api/gc", ""},
		{"GET", "/api/projects/app/logs", ""},
		{"GET", "/api/projects/app/logs?follow=true", ""},
	} {
		if e := refusal(t, g.ask(t, row[0], row[1], row[2])); e.Code != errs.Unavailable {
			t.Errorf("%s %s: %s (%s)", row[0], row[1], e.Code, e.Message)
		}
	}
	if res := g.ask(t, "PATCH", "/api/projects/app/env", `{"unset":["A"]}`); res.StatusCode != 200 {
		t.Errorf("removing needs no key: %s", read(t, res))
	}
}

func TestQueryOfAnUpload(t *testing.T) {
	g := newGroup(t, 1, nil)
	res := g.ask(t, "POST", "/api/projects/app/deployments?create=true&preview=true&environment=staging&replicas=2&health_path=/ok&health_timeout=2s",
		string(archive("x")), "Content-Type", "application/gzip")
	var d fsm.Deployment
	if err := json.Unmarshal([]byte(read(t, res)), &d); err != nil || res.StatusCode != 201 {
		t.Fatal(res.Status, err)
	}
	kept := g.replicas[0].State().Deployment(d.ID)
	want := `{"replicas":2,"health":{"path":"/ok","timeout":"2s"}}`
	if !kept.Preview || kept.Environment != "staging" || kept.Spec.Replicas != 2 || kept.Spec.Health.Timeout != 2000 || !cmp.Equal(string(kept.Requested), want) {
		t.Errorf("deployment %+v, requested %s", kept, kept.Requested)
	}
}
