package secret

import (
	"context"
	"slices"

	"kontiki/fsm"
)

// OpenProject decrypts the secrets of an exported project with the keys of its backup, by key ID. Each Box then holds
// the plaintext.
func OpenProject(b *fsm.ProjectImport, keys map[string][]byte) error {
	ring := &Keyring{keys: keys}
	return mapProject(b, func(scope string, v fsm.Sealed) (fsm.Sealed, error) {
		plain, err := ring.Open(v.Key, v.Box, scope)
		return fsm.Sealed{Box: plain}, err
	})
}

// SealProject encrypts the secrets that OpenProject has decrypted. Copies of a secret stay equal, as ProjectImport.Compact requires.
func (s *Sealer) SealProject(ctx context.Context, b *fsm.ProjectImport) error {
	done := map[[2]string]fsm.Sealed{}
	return mapProject(b, func(scope string, v fsm.Sealed) (sealed fsm.Sealed, err error) {
		key := [2]string{scope, string(v.Box)}
		if _, ok := done[key]; !ok {
			done[key], err = s.SealSecret(ctx, scope, string(v.Box))
		}
		return done[key], err
	})
}

// mapProject replaces each secret of b, without modifying anything that b shares with a state.
func mapProject(b *fsm.ProjectImport, f func(scope string, v fsm.Sealed) (fsm.Sealed, error)) (err error) {
	one := func(scope string, v fsm.Sealed) fsm.Sealed {
		if err == nil {
			v, err = f(scope, v)
		}
		return v
	}
	env := func(in map[string]fsm.Sealed) map[string]fsm.Sealed {
		out := make(map[string]fsm.Sealed, len(in))
		for name, v := range in {
			out[name] = one(scopeEnv(name), v)
		}
		return out
	}
	p := &b.Project
	p.Env = env(p.Env)
	if p.Previews != nil {
		previews := *p.Previews
		previews.Env, p.Previews = env(previews.Env), &previews
	}
	if p.SnapshotKey != nil {
		p.SnapshotKey = new(one(ScopeSnapshots(p.Name), *p.SnapshotKey))
	}
	if p.Hook != nil {
		hook := *p.Hook
		hook.Secret, p.Hook = one(scopeHook(p.Name), hook.Secret), &hook
	}
	b.Deployments = slices.Clone(b.Deployments)
	for i := range b.Deployments {
		b.Deployments[i].Spec.Env = env(b.Deployments[i].Spec.Env)
	}
	return err
}
