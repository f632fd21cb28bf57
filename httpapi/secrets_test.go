package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

func TestEnvironmentIsWriteOnly(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	g.must(t, fsm.ProjectCreate{Name: "app"})
	after, err := c.ChangeEnv(t.Context(), "app", api.EnvChange{Set: map[string]string{"PASSWORD": canary, "LEVEL": "debug"}})
	if err != nil {
		t.Fatal(err)
	}
	want := api.EnvNames{Items: []api.EnvName{{Name: "LEVEL", Key: "key-1"}, {Name: "PASSWORD", Key: "key-1"}}}
	if diff := cmp.Diff(want, after); diff != "" {
		t.Error(diff)
	}
	if after, err = c.ChangeEnv(t.Context(), "app", api.EnvChange{Unset: []string{"LEVEL"}}); err != nil || len(after.Items) != 1 {
		t.Errorf("%+v, %v", after, err)
	}
	if listed, err := c.Env(t.Context(), "app"); err != nil || !cmp.Equal(listed, after) {
		t.Errorf("%+v, %v", listed, err)
	}
	for _, path := range []string{"/api/projects/app/env", "/api/projects/app", "/api/projects", "/api/audit"} {
		if text := read(t, g.ask(t, "GET", path, "")); strings.Contains(text, canary) || strings.Contains(text, "box") {
			t.Errorf("%s answers %s", path, text)
		}
	}
	g.clear(t, canary)
	_, err = c.Env(t.Context(), "nobody")
	wantCode(t, err, errs.NotFound)
	_, err = c.ChangeEnv(t.Context(), "nobody", api.EnvChange{Set: map[string]string{"A": "b"}})
	wantCode(t, err, errs.NotFound)
}

func TestEnvFileIsReadCompletely(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ProjectCreate{Name: "app"})
	after, err := c.ChangeEnv(t.Context(), "app", api.EnvChange{File: "# a comment\nexport LEVEL=debug\nKEY=\"" + canary + "\nof two lines\"\nA=pa$word", Set: map[string]string{"LEVEL": "info"}})
	if err != nil || len(after.Items) != 3 || len(after.Warnings) != 1 || strings.Contains(after.Warnings[0], "word") {
		t.Fatalf("%+v, %v", after, err)
	}
	env := g.replicas[0].State().Project("app").Env
	for name, want := range map[string]string{"LEVEL": "info", "KEY": canary + "\nof two lines"} {
		if value, err := g.replicas[0].OpenSecret(t.Context(), "env/"+name, env[name]); err != nil || value != want {
			t.Errorf("%s is %q, %v", name, value, err)
		}
	}
	for _, file := range []string{"A=\"" + canary, "HOME", canary + "/+x", "# nothing"} {
		_, err := c.ChangeEnv(t.Context(), "app", api.EnvChange{File: file})
		wantCode(t, err, errs.Invalid)
		if strings.Contains(err.Error(), canary) {
			t.Errorf("the refusal repeats the file: %v", err)
		}
	}
	g.clear(t, canary)
}

func TestVariablesAreAppliedToTheLiveDeployment(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ProjectCreate{Name: "app"})
	_, err := c.ApplyEnv(t.Context(), "app")
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6})
	_, err = c.ApplyEnv(t.Context(), "app")
	wantCode(t, err, errs.Conflict)
	_, err = c.ApplyEnv(t.Context(), "nobody")
	wantCode(t, err, errs.NotFound)
	if text := read(t, g.ask(t, "POST", "/api/projects/app/rollback", `{"variables":true,"deployment":"1"}`)); !strings.Contains(text, "omit the deployment") {
		t.Errorf("with a deployment it answers %s", text)
	}
}

func TestCredentialsAreWriteOnly(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	ctx := t.Context()
	made, err := c.SetCredential(ctx, "hub", api.CredentialSet{Kind: fsm.CredentialRegistry, Server: "registry.example.org:5000", Username: "me", Secret: canary})
	if err != nil || made.Name != "hub" || made.Secret.Key != "key-1" || made.Secret.Box != nil {
		t.Fatalf("%+v, %v", made, err)
	}
	if sealed := g.replicas[0].State().Credential("hub").Secret; sealed.Box == nil {
		t.Error("nothing is stored")
	} else if clear, err := g.replicas[0].OpenSecret(ctx, "credential/hub", sealed); err != nil || clear != canary {
		t.Errorf("it opens to %q, %v", clear, err)
	}
	if _, err := c.SetCredential(ctx, "code", api.CredentialSet{Kind: fsm.CredentialSSH, Server: "git.example.org", Secret: canary + "\n", KnownHosts: "git.example.org ssh-ed25519 AAAA"}); err != nil {
		t.Fatal(err)
	}
	got, err := c.Credential(ctx, "hub")
	if err != nil || got.Server != "registry.example.org:5000" || got.Username != "me" {
		t.Errorf("%+v, %v", got, err)
	}
	names := walk(t, "credentials", func(l client.List) (api.Page[fsm.Credential], error) { return c.Credentials(ctx, l) }, func(o fsm.Credential) string { return o.Name })
	if !cmp.Equal(names, []string{"code", "hub"}) {
		t.Errorf("listed %v", names)
	}
	for _, path := range []string{"/api/credentials", "/api/credentials/hub"} {
		if text := read(t, g.ask(t, "GET", path, "")); strings.Contains(text, canary) || strings.Contains(text, "box") {
			t.Errorf("%s answers %s", path, text)
		}
	}
	g.clear(t, canary)
	if err := c.DeleteCredential(ctx, "hub"); err != nil {
		t.Fatal(err)
	}
	_, err = c.Credential(ctx, "hub")
	wantCode(t, err, errs.NotFound)
	wantCode(t, c.DeleteCredential(ctx, "hub"), errs.NotFound)
}

func TestHookOfAProject(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	ctx := t.Context()
	g.must(t, fsm.ProjectCreate{Name: "app"})
	_, err := c.Hook(ctx, "app")
	wantCode(t, err, errs.NotFound)
	in := api.HookSet{Git: fsm.Git{URL: "https://git.example.org/app.git", Ref: "main"}, Environment: "production"}
	made, err := c.SetHook(client.WithKey(ctx, "k"), "app", in)
	if err != nil || made.Path != "/hooks/app" || len(made.Secret) < 40 {
		t.Fatalf("%+v, %v", made, err)
	}
	if again, err := c.SetHook(client.WithKey(ctx, "k"), "app", in); err != nil || again != made {
		t.Errorf("repeated: %+v, %v", again, err)
	}
	other, err := c.SetHook(ctx, "app", in)
	if err != nil || other.Secret == made.Secret {
		t.Errorf("made anew: %+v, %v", other, err)
	}
	shown, err := c.Hook(ctx, "app")
	if want := (api.Hook{Path: "/hooks/app", Git: in.Git, Key: "key-1", Environment: "production"}); err != nil || !cmp.Equal(shown, want) {
		t.Errorf("%+v, %v", shown, err)
	}
	g.clear(t, made.Secret, other.Secret)
	if err := c.DeleteHook(ctx, "app"); err != nil {
		t.Fatal(err)
	}
	_, err = c.Hook(ctx, "app")
	wantCode(t, err, errs.NotFound)
	_, err = c.SetHook(ctx, "app", api.HookSet{Git: in.Git, Environment: "no name"})
	if e := errs.From(err); e.Code != errs.Invalid || e.Field != "environment" {
		t.Errorf("an environment without a name: %v", err)
	}
	_, err = c.SetHook(ctx, "nobody", in)
	wantCode(t, err, errs.NotFound)
}

func TestSecretsAreRotated(t *testing.T) {
	g := newGroup(t, 1, nil)
	c, ctx := g.client(t, adminSecret, 0), client.WithKey(t.Context(), "k")
	done, err := c.RotateSecrets(ctx)
	if err != nil || done != (api.SecretsRotated{Key: g.State().Cluster().SecretKey, Resealed: 3}) || g.Audit(1)[0].Actor != "admin" {
		t.Errorf("%+v, %v", done, err)
	}
	if again, err := c.RotateSecrets(ctx); err != nil || again != done {
		t.Errorf("a retry returned %+v, want %+v: %v", again, done, err)
	}
}

func TestRetriedCAReplacementIsNotAppliedAgain(t *testing.T) {
	var pending atomic.Bool // the node has not adopted the new CA yet
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		replica := d.Replica
		d.Authority = func() api.Authority { return api.Authority{Nodes: []api.NodeCertifying{}} }
		d.ReplaceAuthority = func(_ context.Context, commit func(fsm.Body) error) error {
			if pending.Load() {
				return errs.New(errs.Conflict, "the cluster CA was just replaced")
			}
			add := fsm.AuthorityAdd{After: strings.Repeat("0", 64), Fingerprint: fmt.Sprintf("%064x", replica.State().Index), Cert: []byte("cert"), Key: fsm.Sealed{Key: "key-1", Box: []byte("box")}, AtOnce: true}
			if last := replica.State().Authority(); last != nil {
				add.After = last.Fingerprint
			}
			return commit(add)
		}
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	c := g.client(t, adminSecret, 0)
	for _, p := range []bool{false, true, false} {
		pending.Store(p)
		if _, err := c.ReplaceAuthority(client.WithKey(t.Context(), "k")); err != nil || len(g.State().Cluster().Authorities) != 1 {
			t.Fatalf("pending %t: %d CAs, %v", p, len(g.State().Cluster().Authorities), err)
		}
	}
	pending.Store(true)
	_, err := c.ReplaceAuthority(t.Context())
	wantCode(t, err, errs.Conflict)
}

func TestAPIRejectsInvalidSecrets(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ProjectCreate{Name: "app"})
	credential := func(fields string) string {
		return `{"kind":"registry","server":"r.example.org","secret":"` + canary + `"` + fields + `}`
	}
	for _, row := range []struct {
		name, method, path, body string
		code                     errs.Code
		field                    string
	}{
		{"no change", "PATCH", "/api/projects/app/env", `{}`, errs.Invalid, "set"},
		{"env name", "PATCH", "/api/projects/app/env", `{"set":{"a b":"` + canary + `"}}`, errs.Invalid, "set.a b"},
		{"env value", "PATCH", "/api/projects/app/env", `{"set":{"A":"` + strings.Repeat("x", 32<<10+1) + `"}}`, errs.Invalid, "set.A"},
		{"both in set and in unset", "PATCH", "/api/projects/app/env", `{"set":{"A":"b"},"unset":["A"]}`, errs.Invalid, "unset"},
		{"name to remove", "PATCH", "/api/projects/app/env", `{"unset":["-"]}`, errs.Invalid, "unset"},
		{"credential's name", "PUT", "/api/credentials/A%20b", credential(""), errs.Invalid, "name"},
		{"credential's kind", "PUT", "/api/credentials/hub", `{"kind":"ftp","server":"r.example.org","secret":"` + canary + `"}`, errs.Invalid, "kind"},
		{"credential's server", "PUT", "/api/credentials/hub", `{"kind":"git","server":"https://r.example.org/team","secret":"` + canary + `"}`, errs.Invalid, "server"},
		{"no server", "PUT", "/api/credentials/hub", `{"kind":"git","secret":"` + canary + `"}`, errs.Invalid, "server"},
		{"no secret", "PUT", "/api/credentials/hub", `{"kind":"git","server":"r.example.org"}`, errs.Invalid, "secret"},
		{"long secret", "PUT", "/api/credentials/hub", `{"kind":"git","server":"r.example.org","secret":"` + strings.Repeat("x", 16<<10+1) + `"}`, errs.Invalid, "secret"},
		{"ssh without host keys", "PUT", "/api/credentials/hub", `{"kind":"ssh","server":"r.example.org","secret":"` + canary + `"}`, errs.Invalid, "known_hosts"},
		{"host keys of a registry", "PUT", "/api/credentials/hub", credential(`,"known_hosts":"x"`), errs.Invalid, "known_hosts"},
		{"user name", "PUT", "/api/credentials/hub", credential(`,"username":"a\u0000"`), errs.Invalid, "username"},
		{"hook's secret", "PUT", "/api/projects/app/hook", `{"git":{"url":"https://git.example.org/a.git"},"secret":"short"}`, errs.Invalid, "secret"},
		{"hook's pattern", "PUT", "/api/projects/app/hook", `{"git":{"url":"https://git.example.org/a.git"},"branches":["["]}`, errs.Invalid, "branches"},
		{"hook's repository", "PUT", "/api/projects/app/hook", `{"git":{"url":"ext::id"}}`, errs.Invalid, "git.url"},
		{"hook without a repository", "PUT", "/api/projects/app/hook", `{}`, errs.Invalid, "git.url"},
		{"rollback to nothing", "POST", "/api/projects/app/rollback", `{"deployment":"first"}`, errs.Invalid, "deployment"},
		{"rollback to zero", "POST", "/api/projects/app/rollback", `{"deployment":"0"}`, errs.Invalid, "deployment"},
		{"plan of a source", "GET", "/api/projects/app/plan?source=ftp", "", errs.Invalid, "source"},
		{"plan of a kind", "GET", "/api/projects/app/plan?kind=x", "", errs.Invalid, "kind"},
		{"plan of an image that is a site", "GET", "/api/projects/app/plan?source=image&kind=static", "", errs.Invalid, "kind"},
		{"since", "GET", "/api/projects/app/logs?since=yesterday", "", errs.Invalid, "since"},
		{"since in the future", "GET", "/api/projects/app/logs?since=-5m", "", errs.Invalid, "since"},
		{"limit", "GET", "/api/projects/app/logs?limit=1001", "", errs.Invalid, "limit"},
		{"follow", "GET", "/api/projects/app/logs?follow=maybe", "", errs.Invalid, "follow"},
		{"cursor", "GET", "/api/projects/app/logs?cursor=x", "", errs.Invalid, "cursor"},
		{"cursor of other logs", "GET", "/api/projects/app/logs?cursor=eyJwIjoib3RoZXIifQ", "", errs.Invalid, "cursor"},
	} {
		t.Run(row.name, func(t *testing.T) {
			before := g.length()
			e := refusal(t, g.ask(t, row.method, row.path, row.body))
			if e.Code != row.code || e.Field != row.field || e.Hint == "" {
				t.Errorf("code %s, field %q, want %s, %q (%s)", e.Code, e.Field, row.code, row.field, e.Message)
			}
			if strings.Contains(e.Message+e.Hint, canary) {
				t.Error("it says the secret")
			}
			if g.length() != before {
				t.Error("bad input reached the log")
			}
		})
	}
	g.clear(t, canary)
}
