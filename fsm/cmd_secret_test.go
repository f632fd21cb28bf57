package fsm

import (
	"maps"
	"slices"
	"testing"

	"kontiki/errs"
)

func names(env map[string]Sealed) []string { return slices.Sorted(maps.Keys(env)) }

// New deployments inherit the project's variables, and their own variables take precedence.
func TestProjectEnv(t *testing.T) {
	m := three(t)
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"A": box("a"), "B": box("b"), "C": box("c")}})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"B": box("b2")}, Unset: []string{"C", "NEVER_SET"}})
	p := m.state().Project("blog")
	if !slices.Equal(names(p.Env), []string{"A", "B"}) || !p.Env["B"].equal(box("b2")) || p.UpdatedAt != m.lastTime() {
		t.Errorf("the environment is %+v", p.Env)
	}
	b := creation(1, "blog")
	b.Spec.Env = map[string]Sealed{"B": box("own"), "D": box("d")}
	m.ok(b)
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"A": box("later")}})
	env := m.deployment(nth(1)).Spec.Env
	if !slices.Equal(names(env), []string{"A", "B", "D"}) || !env["A"].equal(box("a")) || !env["B"].equal(box("own")) {
		t.Errorf("the deployment's is %+v", env)
	}
	m.ok(ProjectEnv{Project: "blog", Unset: []string{"A", "B"}})
	if p := m.state().Project("blog"); len(p.Env) != 0 {
		t.Errorf("the environment is %+v", p.Env)
	}
}

func TestProjectEnvRefusals(t *testing.T) {
	m := three(t)
	m.ok(ProjectCreate{Name: "blog"})
	m.refuse(errs.NotFound, ProjectEnv{Project: "none"})
	m.refuse(errs.Invalid, ProjectEnv{Project: "blog", Set: map[string]Sealed{"a-b": box("x")}})
	m.refuse(errs.Invalid, ProjectEnv{Project: "blog", Unset: []string{"a-b"}})
	m.refuse(errs.Invalid, ProjectEnv{Project: "blog", Set: map[string]Sealed{"A": box("x")}, Unset: []string{"A"}})
	m.refuse(errs.Invalid, ProjectEnv{Project: "blog", Set: manyOf(5, Sealed{Key: "k1", Box: make([]byte, maxEnvBox)})})
	m.refuse(errs.BadCommand, ProjectEnv{Project: "blog", Set: map[string]Sealed{"A": {}}})
	m.ok(ProjectEnv{Project: "blog", Set: manyOf(maxEnvBefore, box("x"))})
	more := creation(1, "blog") // the two sets together exceed the limit
	more.Spec.Env = map[string]Sealed{"ONE_MORE": box("x")}
	m.refuse(errs.Invalid, more)
}

func TestSecretKey(t *testing.T) {
	m := empty(t)
	m.refuse(errs.NotFound, SecretKey{Key: "k1"})
	first := initial()
	first.SecretKey = "k0"
	m.ok(first)
	if m.state().Cluster().SecretKey != "k0" {
		t.Errorf("the cluster is %+v", m.state().Cluster())
	}
	m.refuse(errs.BadCommand, SecretKey{Key: "../k"})
	m.ok(SecretKey{Key: "k1"})
	m.ok(SecretKey{Key: "k1"})
	if m.state().Cluster().SecretKey != "k1" {
		t.Errorf("the cluster is %+v", m.state().Cluster())
	}
	bad := initial()
	bad.SecretKey = "a b"
	empty(t).refuse(errs.BadCommand, bad)
}

// Every encrypted value can be re-encrypted. A value that has changed in the meantime is left alone.
func TestSecretReseal(t *testing.T) {
	m := three(t)
	m.ok(SecretKey{Key: "k2"})
	m.ok(ProjectCreate{Name: "blog"})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"A": box("a"), "B": box("b")}})
	m.create(1, "blog")
	m.ok(credential("git", CredentialGit, "git.example.org"))
	h := hook()
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	m.ok(ProjectEnv{Project: "blog", Set: map[string]Sealed{"B": box("changed")}})
	anew := func(value string) Sealed { return Sealed{Key: "k2", Box: []byte("anew " + value)} }
	env := []Reseal{{Name: "A", Old: box("a"), New: anew("a")}, {Name: "B", Old: box("b"), New: anew("b")}, {Name: "GONE", Old: box("x"), New: anew("x")}}
	for _, b := range []SecretReseal{{Object: "project:blog", Values: env}, {Object: "deployment:" + nth(1), Values: env},
		{Object: "credential:git", Values: []Reseal{{Old: box("git"), New: anew("git")}}}, {Object: "hook:blog", Values: []Reseal{{Old: box("hook"), New: anew("hook")}}}} {
		m.ok(b)
		at := m.index
		m.ok(b) // none of the old values match anymore
		if d := m.deployment(nth(1)); d.ModifyIndex > at {
			t.Errorf("%s changes the deployment again", b.Object)
		}
	}
	p, d := m.state().Project("blog"), m.deployment(nth(1))
	for what, pair := range map[string][2]Sealed{
		"project":              {p.Env["A"], anew("a")},
		"changed in between":   {p.Env["B"], box("changed")},
		"deployment":           {d.Spec.Env["A"], anew("a")},
		"deployment's second":  {d.Spec.Env["B"], anew("b")},
		"credential":           {m.state().Credential("git").Secret, anew("git")},
		"hook":                 {p.Hook.Secret, anew("hook")},
		"what was never there": {p.Env["GONE"], Sealed{}},
	} {
		if !pair[0].equal(pair[1]) {
			t.Errorf("%s: %+v, want %+v", what, pair[0], pair[1])
		}
	}
}

func TestSecretResealRefusals(t *testing.T) {
	empty(t).refuse(errs.NotFound, SecretReseal{Object: "project:blog"})
	m := three(t)
	m.ok(SecretKey{Key: "k2"})
	for _, object := range []string{"project:none", "deployment:" + nth(9), "credential:none", "hook:none"} {
		m.refuse(errs.NotFound, SecretReseal{Object: object})
	}
	m.ok(ProjectCreate{Name: "blog"})
	m.refuse(errs.NotFound, SecretReseal{Object: "hook:blog"})
	m.refuse(errs.BadCommand, SecretReseal{Object: "letter:blog"})
	m.refuse(errs.BadCommand, SecretReseal{Object: "project:blog", Values: []Reseal{{Name: "A"}}})
	m.refuse(errs.StaleReport, SecretReseal{Object: "project:blog", Values: []Reseal{{Name: "A", New: box("under the old key")}}})
}

// Below the level that introduces a kind of object, resealing it is a bad command, as it is for a version that supports
// only that level.
func TestObjectsOfLaterLevelsHaveNoSealedValues(t *testing.T) {
	m := docked(t)
	for level := Level1; level <= LevelNewest; level++ {
		if level > Level1 {
			m.ok(ClusterLevel{Level: level})
		}
		for kind, since := range map[string]Level{"credential": Level1, "certificate": Level5, "acme": Level5, "channel": Level6, "letter": LevelNewest + 1} {
			want := errs.NotFound
			if level < since {
				want = errs.BadCommand
			}
			m.refuse(want, SecretReseal{Object: kind + ":none"})
		}
	}
}
