// Package secrettest puts secrets into all places of a cluster's state that have sealed ones, and opens them again.
package secrettest

import (
	"context"
	"maps"
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/agent"
)

// Sealer is a secret.Sealer.
type Sealer interface {
	agent.Secrets
	SealSecret(ctx context.Context, scope, value string) (fsm.Sealed, error)
	OpenSecret(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
}

const (
	forge = "credential/forge"
	hello = "hook/hello"
)

// Planted are values in all the places that have sealed ones.
type Planted struct{ Env, Credential, Hook string }

// Plant proposes what has the values; the project is "hello", the credential "forge".
func Plant(t *testing.T, s Sealer, v Planted, propose func(bodies ...fsm.Body)) {
	t.Helper()
	ctx := t.Context()
	env, err := s.SealEnv(ctx, map[string]string{"PASSWORD": v.Env, "OTHER": "other " + v.Env})
	if err != nil {
		t.Fatal(err)
	}
	credential, err := s.SealSecret(ctx, forge, v.Credential)
	if err != nil {
		t.Fatal(err)
	}
	hook, err := s.SealSecret(ctx, hello, v.Hook)
	if err != nil {
		t.Fatal(err)
	}
	propose(fsm.ProjectCreate{Name: "hello"}, fsm.ProjectEnv{Project: "hello", Set: env},
		fsm.CredentialSet{Name: "forge", Type: fsm.CredentialGit, Server: "git.example.org", Username: "me", Secret: credential},
		fsm.ProjectHook{Project: "hello", Hook: &fsm.Hook{Secret: hook, Git: fsm.Git{URL: "https://git.example.org/hello.git"}}})
}

// Check opens everything that is planted in the state and says which keys it is under, sorted.
func Check(t *testing.T, s Sealer, state *fsm.State, want Planted) []string {
	t.Helper()
	ctx := t.Context()
	p := state.Project("hello")
	keys := map[string]bool{}
	envs := []map[string]fsm.Sealed{p.Env}
	for d := range state.Deployments("") {
		envs = append(envs, d.Spec.Env)
	}
	for _, sealed := range envs {
		env, err := s.Env(ctx, sealed)
		if err != nil || !maps.Equal(env, map[string]string{"PASSWORD": want.Env, "OTHER": "other " + want.Env}) {
			t.Errorf("the environment is %q: %v", env, err)
		}
		for _, v := range sealed {
			keys[v.Key] = true
		}
	}
	c, err := s.Credential(ctx, "forge")
	if err != nil || c.Secret != want.Credential || c.Server != "git.example.org" || c.Username != "me" {
		t.Errorf("the credential is %+v: %v", c, err)
	}
	hook, err := s.OpenSecret(ctx, hello, p.Hook.Secret)
	if err != nil || hook != want.Hook {
		t.Errorf("the webhook's secret is %q: %v", hook, err)
	}
	keys[state.Credential("forge").Secret.Key], keys[p.Hook.Secret.Key] = true, true
	return slices.Sorted(maps.Keys(keys))
}
