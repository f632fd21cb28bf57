package agent

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"kontiki/errs"
	"kontiki/fsm"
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

// secretName matches variable names that suggest a secret. plainValue matches values that are harmless under any other
// name: small numbers and common setting values.
var (
	secretName = regexp.MustCompile(`(?i)pass|pwd|secret|token|key|auth|cred|private|salt|hash|dsn|pin$|code$`)
	plainValue = regexp.MustCompile(`(?i)^(?:[0-9]{1,5}|true|false|yes|no|on|off|none|null|auto|enabled|disabled|default|production|staging|` +
		`development|preview|test|testing|local|localhost|debug|trace|info|notice|warn|warning|error|json|text|utf-8|utc|http|https)$`)
)

// SecretsOf returns the values of the variables that must be redacted.
func SecretsOf(env map[string]string) []string {
	var out []string
	for name, value := range env {
		if secretName.MatchString(name) || !plainValue.MatchString(value) {
			out = append(out, value)
		}
	}
	slices.Sort(out)
	return out
}

// openEnv decrypts the deployment's variables and redacts their values from the log.
func (a *Agent) openEnv(ctx context.Context, d *fsm.Deployment, log *stepLog) (map[string]string, error) {
	if len(d.Spec.Env) == 0 {
		return nil, nil
	}
	env, err := a.cfg.Apps.Secrets.Env(ctx, d.Spec.Env)
	if err != nil {
		return nil, fmt.Errorf("decrypt the variables of deployment %s: %w", d.ID, err)
	}
	log.hide(a.cfg.Apps.Mask, SecretsOf(env)...)
	return env, nil
}

// credential decrypts a stored credential for a project and redacts its secret from the log. The name "" returns the
// zero value. Access is checked again, because it may have changed since the deployment was accepted.
func (a *Agent) credential(ctx context.Context, project, name string, log *stepLog) (Credential, error) {
	if name == "" {
		return Credential{}, nil
	}
	if known := a.cfg.Replica.State().Credential(name); known != nil && !known.Serves(project) {
		return Credential{}, errs.New(errs.Policy, "the credential %q is no longer allowed for project %q", name, project).
			WithHint("use another credential, or ask an operator to run kontiki credential allow")
	}
	c, err := a.cfg.Apps.Secrets.Credential(ctx, name)
	if err != nil {
		return Credential{}, fmt.Errorf("read the credential %s: %w", name, err)
	}
	log.hide(a.cfg.Apps.Mask, c.Secret)
	return c, nil
}
