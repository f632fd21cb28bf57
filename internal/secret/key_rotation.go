package secret

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
)

const (
	rotateTimeout  = 30 * time.Second // timeout from generating a key to activating it; far shorter than dropKeyAfter
	resealInterval = time.Minute
	// resealBytes limits the total size of the old and new ciphertexts in one command. resealBatch limits the number of
	// concurrent commands.
	resealBytes = 96 << 10
	resealBatch = 16
)

// sealedObject is an object of the state with its sealed values by name.
type sealedObject struct {
	object string // the object's name in fsm.SecretReseal
	values map[string]fsm.Sealed
	scope  func(name string) string
}

// sealedObjects visits everything in the state that has sealed values.
func sealedObjects(s *fsm.State) func(yield func(sealedObject) bool) {
	single := func(object, scope string, v fsm.Sealed) sealedObject {
		return sealedObject{object, map[string]fsm.Sealed{"": v}, func(string) string { return scope }}
	}
	return func(yield func(sealedObject) bool) {
		for p := range s.Projects("") {
			if len(p.Env) > 0 && !yield(sealedObject{"project:" + p.Name, p.Env, scopeEnv}) {
				return
			}
			if p.Previews != nil && len(p.Previews.Env) > 0 && !yield(sealedObject{"previews:" + p.Name, p.Previews.Env, scopeEnv}) {
				return
			}
			if p.SnapshotKey != nil && !yield(single("snapshots:"+p.Name, ScopeSnapshots(p.Name), *p.SnapshotKey)) {
				return
			}
			if p.Hook != nil && !yield(single("hook:"+p.Name, scopeHook(p.Name), p.Hook.Secret)) {
				return
			}
		}
		for d := range s.Deployments("") {
			if len(d.Spec.Env) > 0 && !yield(sealedObject{"deployment:" + d.ID, d.Spec.Env, scopeEnv}) {
				return
			}
			if d.Database != nil && len(d.Database.Spec.Env) > 0 && !yield(sealedObject{"attaching:" + d.ID, d.Database.Spec.Env, scopeEnv}) {
				return
			}
		}
		for _, e := range s.Trash() {
			if len(e.Env) > 0 && !yield(sealedObject{"trash:" + e.ID, e.Env, scopeEnv}) {
				return
			}
			if e.SnapshotKey != nil && !yield(single("trash:"+e.ID, ScopeSnapshots(e.Project), *e.SnapshotKey)) {
				return
			}
		}
		for g := range s.DatabaseGroups() {
			if !yield(single("group:"+g.Key(), ScopeDatabaseGroup(g.Project), g.Secret)) {
				return
			}
		}
		for c := range s.Credentials() {
			if !yield(single("credential:"+c.Name, scopeCredential(c.Name), c.Secret)) {
				return
			}
		}
		for c := range s.Certificates() {
			if c.Issued() && !yield(single("certificate:"+c.Name, ScopeCertificate(c.Name), c.Key)) {
				return
			}
		}
		for c := range s.Channels() {
			if len(c.Secrets) > 0 && !yield(sealedObject{"channel:" + c.Name, c.Secrets, func(string) string { return ScopeChannel(c.Name) }}) {
				return
			}
		}
		for u := range s.Users() {
			if u.TOTP != nil && !yield(single("totp:"+u.Name, scopeTOTP(u.Name), u.TOTP.Secret)) {
				return
			}
		}
		c := s.Cluster()
		if c == nil {
			return
		}
		for _, a := range c.Authorities {
			if !yield(single("authority:"+a.Fingerprint, ScopeAuthority, a.Key)) {
				return
			}
		}
		if c.SSO != nil && !yield(single("sso:", ScopeSSO, c.SSO.ClientSecret)) {
			return
		}
		if c.ACME != nil {
			yield(single("acme:", ScopeACME, c.ACME.Key))
		}
	}
}

// neededKeys returns the current key and all keys that a value is sealed with.
func neededKeys(s *fsm.State) map[string]bool {
	needed := map[string]bool{}
	if c := s.Cluster(); c != nil && c.SecretKey != "" {
		needed[c.SecretKey] = true
	}
	for o := range sealedObjects(s) {
		for _, v := range o.values {
			needed[v.Key] = true
		}
	}
	return needed
}

// Rotate generates a key, sends it to a majority of the nodes, activates it and re-encrypts the state with it.
// The leader retries any remaining values within a minute. Nodes delete the old key once it has been
// unused for an hour. errs.Unavailable means that too few nodes received the key and nothing has changed.
//
// commit proposes the command that activates the key. If it replays an earlier result, which this node must then have
// applied, Rotate continues with the current key.
func (s *Sealer) Rotate(ctx context.Context, commit func(context.Context, fsm.Body) (fsm.Result, error)) (api.SecretsRotated, error) {
	id, err := s.newKey(ctx, commit)
	if err != nil {
		return api.SecretsRotated{}, fmt.Errorf("failed to rotate the key: %w", err)
	}
	resealed, err := s.resealAll(ctx, id, 0)
	if err != nil {
		s.cfg.Logger.Warn("some secrets are not encrypted with the new key yet; the leader will retry", "key", id, "error", err)
	}
	return api.SecretsRotated{Key: id, Resealed: resealed}, nil
}

// newKey generates, distributes and activates a key. If it fails halfway, the unused key is deleted later.
func (s *Sealer) newKey(ctx context.Context, commit func(context.Context, fsm.Body) (fsm.Result, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, rotateTimeout)
	defer cancel()
	id, err := s.cfg.Keys.Generate()
	if err != nil {
		return "", err
	}
	if err := s.distribute(ctx, id); err != nil {
		return "", err
	}
	if err := fault.Point("secret.rotate.before"); err != nil {
		return "", err
	}
	result, err := commit(ctx, fsm.SecretKey{Key: id})
	if err != nil {
		return "", err
	}
	if result.Replayed {
		id = s.cfg.State().Cluster().SecretKey
	}
	return id, fault.Point("secret.rotate.after")
}

// commit proposes a command on behalf of this node.
func (s *Sealer) commit(ctx context.Context, b fsm.Body) (fsm.Result, error) {
	return s.cfg.Propose(ctx, fsm.NewCommand(b, fsm.NodeActor(s.cfg.Node)))
}

// Lead runs on the leader. It creates the first key if the cluster was set up before Kontiki supported encryption. It
// also re-encrypts values that still use an old key, which happens if a rotation is interrupted or a value is committed
// during a rotation.
func (s *Sealer) Lead(ctx context.Context, term uint64) {
	for range loop.Every(ctx, resealInterval) {
		if err := s.leadOnce(ctx, term); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("some secrets are not encrypted with the current key", "term", term, "error", err)
		}
	}
}

func (s *Sealer) leadOnce(ctx context.Context, term uint64) error {
	c := s.cfg.State().Cluster()
	if c == nil {
		return nil
	}
	if c.SecretKey == "" {
		_, err := s.newKey(ctx, s.commit)
		return err
	}
	count, err := s.resealAll(ctx, c.SecretKey, term)
	if count > 0 {
		s.cfg.Logger.Info("re-encrypted secrets with the current key", "key", c.SecretKey, "values", count, "term", term)
	}
	return err
}

// resealAll re-encrypts with key all values that use other keys and returns their number. It skips values that cannot
// be decrypted and reports them in the error. If term is not 0, the commands apply only in that term.
func (s *Sealer) resealAll(ctx context.Context, key string, term uint64) (int, error) {
	if err := s.need(ctx, key); err != nil {
		return 0, err
	}
	count, failed := 0, []error(nil)
	var batch []fsm.SecretReseal
	flush := func() {
		done, err := s.commitReseals(ctx, batch, term)
		count, batch = count+done, batch[:0]
		failed = append(failed, err)
	}
	done := map[[2]string]fsm.Sealed{}
	for o := range sealedObjects(s.cfg.State()) {
		bodies, err := s.resealed(ctx, o, key, done)
		failed = append(failed, err)
		for _, b := range bodies {
			if batch = append(batch, b); len(batch) == resealBatch {
				flush()
			}
		}
		if ctx.Err() != nil {
			return count, ctx.Err()
		}
	}
	flush()
	return count, errors.Join(failed...)
}

// resealed returns the commands that re-encrypt an object's values with key, if any are needed. done has the earlier results by scope
// and ciphertext. Copies must stay equal, because the state machine recognizes an inherited value by its ciphertext.
func (s *Sealer) resealed(ctx context.Context, o sealedObject, key string, done map[[2]string]fsm.Sealed) ([]fsm.SecretReseal, error) {
	var out []fsm.SecretReseal
	var failed []error
	size := resealBytes
	for _, name := range slices.Sorted(maps.Keys(o.values)) {
		old := o.values[name]
		if old.Key == key {
			continue
		}
		id := [2]string{o.scope(name), string(old.Box)}
		sealed, found := done[id]
		if !found {
			value, err := s.OpenSecret(ctx, o.scope(name), old)
			if err != nil {
				failed = append(failed, fmt.Errorf("%s: %w", o.object, err))
				continue
			}
			if sealed, err = s.seal(key, o.scope(name), value); err != nil {
				return out, err
			}
			done[id] = sealed
		}
		if size += len(old.Box) + len(sealed.Box); size > resealBytes {
			size = len(old.Box) + len(sealed.Box)
			out = append(out, fsm.SecretReseal{Object: o.object})
		}
		last := &out[len(out)-1]
		last.Values = append(last.Values, fsm.Reseal{Name: name, Old: old, New: sealed})
	}
	return out, errors.Join(failed...)
}

// commitReseals proposes the commands concurrently, so that they share log entries, and returns the number of values
// committed.
func (s *Sealer) commitReseals(ctx context.Context, bodies []fsm.SecretReseal, term uint64) (int, error) {
	if len(bodies) == 0 {
		return 0, nil
	}
	if err := fault.Point("secret.reseal.before"); err != nil {
		return 0, err
	}
	failed := make([]error, len(bodies))
	var wg sync.WaitGroup
	for i, b := range bodies {
		wg.Go(func() {
			cmd := fsm.NewCommand(b, fsm.NodeActor(s.cfg.Node))
			cmd.Term = term
			if _, err := s.cfg.Propose(ctx, cmd); err != nil {
				failed[i] = fmt.Errorf("%s: %w", b.Object, err)
			}
		})
	}
	wg.Wait()
	count := 0
	for i, err := range failed {
		switch {
		case err == nil:
			count += len(bodies[i].Values)
		case errs.CodeOf(err) == errs.NotFound:
			failed[i] = nil // the object was deleted in the meantime, so there is nothing to re-encrypt
		}
	}
	return count, errors.Join(append(failed, fault.Point("secret.reseal.after"))...)
}
