package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret"
	"kontiki/internal/secret/credential"
)

// secrets holds the values to redact from a job's logs and errors. The zero value has none.
type secrets struct {
	guard  sync.Mutex
	values []string
	mask   func(string) string
}

// hide adds values to redact. Empty values are ignored.
func (s *secrets) hide(mask func(values []string) func(string) string, values ...string) {
	s.guard.Lock()
	defer s.guard.Unlock()
	for _, v := range values {
		if v != "" && !slices.Contains(s.values, v) {
			s.values = append(s.values, v)
		}
	}
	if len(s.values) > 0 {
		s.mask = mask(slices.Clone(s.values))
	}
}

// masked returns the text with the secrets redacted and as valid UTF-8, which the Raft log requires.
func (s *secrets) masked(text string) string {
	s.guard.Lock()
	mask := s.mask
	s.guard.Unlock()
	if mask != nil {
		text = mask(text)
	}
	return strings.ToValidUTF8(text, "?")
}

// openEnv decrypts the deployment's variables and redacts their values from the log.
func (a *Agent) openEnv(ctx context.Context, d *fsm.Deployment, log *stepLog) (map[string]string, error) {
	var own map[string]string
	for i, sealed := range a.cfg.Replica.State().MaskedEnv(d) {
		env, err := a.cfg.Apps.Secrets.Env(ctx, sealed)
		if err != nil {
			return nil, fmt.Errorf("failed to decrypt the variables of deployment %s: %w", d.ID, err)
		}
		if log.hide(a.cfg.Apps.Mask, secret.SensitiveValues(d.Project, env)...); i == 0 {
			own = env
		}
	}
	return own, nil
}

// credential is like openCredential, and also redacts the secret from the log.
func (a *Agent) credential(ctx context.Context, project, name string, log *stepLog) (credential.Credential, error) {
	c, err := a.openCredential(ctx, project, name)
	if c.Secret != "" {
		log.hide(a.cfg.Apps.Mask, c.Secret)
	}
	return c, err
}

// openCredential decrypts a stored credential for a project. It returns the zero value if name is "". Access is checked again,
// because it may have changed since the deployment was accepted.
func (a *Agent) openCredential(ctx context.Context, project, name string) (credential.Credential, error) {
	if name == "" {
		return credential.Credential{}, nil
	}
	if known := a.cfg.Replica.State().Credential(name); known != nil && !known.Serves(project) {
		return credential.Credential{}, errs.New(errs.Policy, "the credential %q is no longer allowed for project %q", name, project).
			WithHint("use another credential, or ask an operator to allow it for this project with: kontiki credential allow")
	}
	c, err := a.cfg.Apps.Secrets.Credential(ctx, name)
	if err != nil {
		return credential.Credential{}, fmt.Errorf("failed to read the credential %s: %w", name, err)
	}
	return c, nil
}
