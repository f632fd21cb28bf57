package secret

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/internal/secret/credential"
)

// Config holds the dependencies of a Sealer. NewSealer does not call the functions.
type Config struct {
	Node     string // this node's ID
	Keys     *Keyring
	State    func() *fsm.State
	Voters   func() int
	Propose  func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	CallPeer func(ctx context.Context, node string, q peer.Call, out any) error // calls another node
	Logger   *slog.Logger
}

// Sealer encrypts and decrypts values in the cluster state. It fetches missing keys from other nodes.
type Sealer struct {
	cfg      Config
	fetching chan struct{}        // held while a key is being fetched
	unneeded map[string]time.Time // since when each key has been unused; used only by Keep
}

// NewSealer returns the Sealer for a node.
func NewSealer(cfg Config) *Sealer {
	return &Sealer{cfg: cfg, fetching: make(chan struct{}, 1), unneeded: map[string]time.Time{}}
}

// Encryption scopes. A value sealed for one scope cannot be opened in another.
func scopeEnv(name string) string        { return "env/" + name }
func scopeCredential(name string) string { return "credential/" + name }
func scopeHook(project string) string    { return "hook/" + project }
func scopeTOTP(user string) string       { return "totp/" + user }

// ScopeCertificate is the scope of a certificate's key.
func ScopeCertificate(name string) string { return "certificate/" + name }

// ScopeDatabaseGroup returns the scope of the replication passwords of a project's databases.
func ScopeDatabaseGroup(project string) string { return "database/" + project }

// ScopeSnapshots returns the scope of the key of a project's snapshots.
func ScopeSnapshots(project string) string { return "snapshots/" + project }

// ScopeChannel returns the scope of a channel's URL and key.
func ScopeChannel(name string) string { return "channel/" + name }

// ScopeACME is the scope of the ACME account key.
const ScopeACME = "acme"

// ScopeSSO is the scope of the single sign-on client secret.
const ScopeSSO = "sso"

// ScopeAuthority is the scope of the cluster CA keys.
const ScopeAuthority = "authority"

// SealSecret encrypts a value for a scope with the current key. It may return errs.KeyMissing or errs.Unavailable.
func (s *Sealer) SealSecret(ctx context.Context, scope, value string) (fsm.Sealed, error) {
	key, err := s.present(ctx)
	if err != nil {
		return fsm.Sealed{}, err
	}
	return s.seal(key, scope, value)
}

func (s *Sealer) seal(key, scope, value string) (fsm.Sealed, error) {
	box, err := s.cfg.Keys.Seal(key, []byte(value), scope)
	if err != nil {
		return fsm.Sealed{}, fmt.Errorf("failed to encrypt the secret %s: %w", scope, err)
	}
	return fsm.Sealed{Key: key, Box: box}, nil
}

// SealEnv encrypts the values of environment variables with the current key. It may return errs.KeyMissing or
// errs.Unavailable.
func (s *Sealer) SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error) {
	if len(env) == 0 {
		return nil, nil
	}
	key, err := s.present(ctx)
	if err != nil {
		return nil, err
	}
	out := make(map[string]fsm.Sealed, len(env))
	for name, value := range env {
		if out[name], err = s.seal(key, scopeEnv(name), value); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// OpenSecret decrypts a value that SealSecret encrypted for the same scope. It returns errs.KeyMissing, or errs.Invalid
// if decryption fails.
func (s *Sealer) OpenSecret(ctx context.Context, scope string, sealed fsm.Sealed) (string, error) {
	if err := s.need(ctx, sealed.Key); err != nil {
		return "", fmt.Errorf("failed to decrypt the secret %s: %w", scope, err)
	}
	plain, err := s.cfg.Keys.Open(sealed.Key, sealed.Box, scope)
	if err != nil {
		return "", fmt.Errorf("failed to decrypt the secret %s: %w", scope, err)
	}
	return string(plain), nil
}

// Env decrypts variables. It returns errs.KeyMissing if no reachable node has the key.
func (s *Sealer) Env(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error) {
	out := make(map[string]string, len(sealed))
	for _, name := range slices.Sorted(maps.Keys(sealed)) {
		value, err := s.OpenSecret(ctx, scopeEnv(name), sealed[name])
		if err != nil {
			return nil, err
		}
		out[name] = value
	}
	return out, nil
}

// Credential decrypts a stored credential. It returns the zero value for the name "", and errs.NotFound for an unknown name.
func (s *Sealer) Credential(ctx context.Context, name string) (credential.Credential, error) {
	if name == "" {
		return credential.Credential{}, nil
	}
	c := s.cfg.State().Credential(name)
	if c == nil {
		return credential.Credential{}, errs.New(errs.NotFound, "credential %q not found", name).WithField("credential").
			WithHint("list the credentials with kontiki credential list, or add this one with kontiki credential set")
	}
	value, err := s.OpenSecret(ctx, scopeCredential(name), c.Secret)
	if err != nil {
		return credential.Credential{}, err
	}
	return credential.Credential{Server: c.Server, Username: c.Username, Secret: value, KnownHosts: c.KnownHosts}, nil
}

// present returns the ID of the current key and ensures that this node has it.
func (s *Sealer) present(ctx context.Context) (string, error) {
	c := s.cfg.State().Cluster()
	if c == nil || c.SecretKey == "" {
		return "", errs.New(errs.Unavailable, "the cluster has no encryption key yet").
			WithHint("the leader creates the key automatically once every node runs this version; try again then")
	}
	return c.SecretKey, s.need(ctx, c.SecretKey)
}
