package fsm

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
)

func hook() Hook {
	return Hook{Secret: box("hook"), Git: Git{URL: "https://git.example.org/team/app.git", Ref: "main"}}
}

// hooked returns a machine whose project blog has a webhook.
func hooked(t *testing.T, change func(*Hook)) *machine {
	m := three(t)
	m.ok(ProjectCreate{Name: "blog"})
	h := hook()
	if change != nil {
		change(&h)
	}
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	return m
}

func push(n int, branch, commit string) HookPush {
	return HookPush{ID: nth(n), Project: "blog", Delivery: fmt.Sprintf("delivery-%d", n), Ref: branch, Commit: secret(commit)[:40]}
}

func (m *machine) pushed(b HookPush) HookPushed {
	m.t.Helper()
	var answer HookPushed
	if err := m.ok(b).Decode(&answer); err != nil {
		m.t.Fatal(err)
	}
	if (answer.ID == "") == (answer.Ignored == "") {
		m.t.Fatalf("the answer is %+v", answer)
	}
	return answer
}

func TestHookPush(t *testing.T) {
	m := hooked(t, nil)
	b := push(1, "main", "one")
	if got := m.pushed(b); got.ID != nth(1) {
		t.Fatalf("the answer is %+v", got)
	}
	d := m.deployment(nth(1))
	g := d.Source.Git
	if d.Status != StatusQueued || d.Source.Type != SourceGit || g.Ref != b.Commit || g.Commit != "" || g.URL != hook().Git.URL || d.Source.Label != "main" {
		t.Errorf("the deployment is %+v of %+v", d, g)
	}
	if string(d.Requested) != "{}" { // otherwise the tree's project file would not be read
		t.Errorf("what was asked for is %q", d.Requested)
	}
	m.ok(DeploymentStart{ID: nth(1), Builder: "n1", Targets: []string{"n1"}})
	m.until(nth(1), PhaseActive)
	if p := m.state().Project("blog"); p.Active != nth(1) || len(p.Hook.Seen) != 1 || p.NextNumber != 2 {
		t.Errorf("the project is %+v, its hook %+v", p, p.Hook)
	}
}

// Pushes are deployed with the project file environment that the webhook names.
func TestHookPushInAnEnvironment(t *testing.T) {
	m := hooked(t, func(h *Hook) { h.Environment = "production" })
	m.pushed(push(1, "main", "one"))
	if d := m.deployment(nth(1)); d.Environment != "production" || string(d.Requested) != "{}" {
		t.Errorf("the deployment is of environment %q, asked for was %q", d.Environment, d.Requested)
	}
}

// A duplicate push, by delivery ID or by commit, is deployed once. A commit that failed is deployed again.
func TestHookPushesAreDeduplicated(t *testing.T) {
	m := hooked(t, nil)
	m.pushed(push(1, "main", "one"))
	again := push(2, "main", "two")
	again.Delivery = "delivery-1"
	if got := m.pushed(again); got.ID != "" || !strings.Contains(got.Ignored, "delivery-1") {
		t.Errorf("the same delivery: %+v", got)
	}
	if got := m.pushed(push(3, "main", "one")); got.ID != "" {
		t.Errorf("the same commit: %+v", got)
	}
	if seen := m.state().Project("blog").Hook.Seen; len(seen) != 2 {
		t.Errorf("seen are %v", seen)
	}
	m.ok(DeploymentCancel{ID: nth(1)})
	if got := m.pushed(push(4, "main", "one")); got.ID != nth(4) {
		t.Errorf("the commit of a deployment that was cancelled: %+v", got)
	}
	if got := m.pushed(push(5, "main", "two")); got.ID != nth(5) {
		t.Errorf("the next commit: %+v", got)
	}
	if got := m.pushed(push(6, "main", "one")); got.ID != nth(6) {
		t.Errorf("back to the commit before: %+v", got)
	}
}

func TestHookRemembersTheNewestDeliveries(t *testing.T) {
	m := hooked(t, nil)
	for n := range keepDeliveries + 10 {
		m.pushed(push(100+n, "main", fmt.Sprint(n)))
	}
	seen := m.state().Project("blog").Hook.Seen
	if len(seen) != keepDeliveries || seen[0] != "delivery-110" {
		t.Errorf("%d are seen, the oldest is %s", len(seen), seen[0])
	}
	h := hook()
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	if now := m.state().Project("blog").Hook.Seen; len(now) != keepDeliveries {
		t.Errorf("a changed hook has seen %d", len(now))
	}
}

func TestHookBranches(t *testing.T) {
	for _, c := range []struct {
		ref      string
		branches []string
		branch   string
		want     bool
	}{
		{"main", nil, "main", true}, {"main", nil, "dev", false}, {"", nil, "dev", true},
		{"main", []string{"release/*"}, "release/1", true}, {"main", []string{"release/*"}, "main", false},
		{"main", []string{"dev", "release/*"}, "dev", true}, {"main", []string{"*"}, "a/b", false},
	} {
		m := hooked(t, func(h *Hook) { h.Git.Ref, h.Branches = c.ref, c.branches })
		if got := m.pushed(push(1, c.branch, "one")); (got.ID != "") != c.want {
			t.Errorf("a push to %s with the ref %q and the branches %v: %+v", c.branch, c.ref, c.branches, got)
		}
	}
}

// A preview of the commit, or an upload, does not count as a deployment of that commit.
func TestHookPushAfterAPreviewOfTheCommit(t *testing.T) {
	m := hooked(t, nil)
	b := ofGit(1, "blog")
	b.Preview, b.Source.Git.Ref = true, secret("one")[:40]
	m.ok(b)
	m.create(2, "blog")
	if got := m.pushed(push(3, "main", "one")); got.ID == "" {
		t.Errorf("the answer is %+v", got)
	}
}

func TestHookRefusals(t *testing.T) {
	m := three(t)
	h := hook()
	m.refuse(errs.NotFound, ProjectHook{Project: "blog", Hook: &h})
	m.ok(ProjectCreate{Name: "blog"})
	m.refuse(errs.NotFound, push(1, "main", "one"))
	for field, change := range map[string]func(*Hook){
		"git.url":        func(h *Hook) { h.Git.URL = "http://x" },
		"git.credential": func(h *Hook) { h.Git.Credential = "none" },
		"secret":         func(h *Hook) { h.Secret = Sealed{} },
		"branches":       func(h *Hook) { h.Branches = []string{"["} },
		"environment":    func(h *Hook) { h.Environment = "not a name" },
	} {
		h := hook()
		change(&h)
		b := ProjectHook{Project: "blog", Hook: &h}
		before := m.objects()
		if err := errOf(m.send(m.stamp(b))[0]); errs.From(err).Field != field || m.objects() != before {
			t.Errorf("%s: %v", field, err)
		}
	}
	for _, branches := range [][]string{{""}, {"a\n"}, make([]string, 101)} {
		h := hook()
		h.Branches = branches
		m.refuse(errs.Invalid, ProjectHook{Project: "blog", Hook: &h})
	}
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	for _, change := range []func(*HookPush){func(b *HookPush) { b.Delivery = "" }, func(b *HookPush) { b.Delivery = "a\n" }, func(b *HookPush) { b.Ref = "" },
		func(b *HookPush) { b.Ref = "-x" }, func(b *HookPush) { b.Commit = "main" }} {
		b := push(1, "main", "one")
		change(&b)
		m.refuse(errs.Invalid, b)
	}
	bad := push(1, "main", "one")
	bad.ID = "x"
	m.refuse(errs.BadCommand, bad)
	m.ok(ProjectHook{Project: "blog"})
	if m.state().Project("blog").Hook != nil {
		t.Error("the hook is there")
	}
}
