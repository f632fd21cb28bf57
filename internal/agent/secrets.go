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

// secrets are the values that must not be seen in what is said of a piece of work. The zero value has none.
type secrets struct {
	guard  sync.Mutex
	values []string
	mask   func(string) string
}

// hide adds values; those that are empty hide nothing.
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

// masked gives the text without the values, and in UTF-8: what goes into the log has to be.
func (s *secrets) masked(text string) string {
	s.guard.Lock()
	mask := s.mask
	s.guard.Unlock()
	if mask != nil {
		text = mask(text)
	}
	return strings.ToValidUTF8(text, "?")
}

// Names that a secret has, and values that are none under any other name: small numbers and the words of settings.
var (
	secretName = regexp.MustCompile(`(?i)pass|pwd|secret|token|key|auth|cred|private|salt|hash|dsn|pin$|code$`)
	plainValue = regexp.MustCompile(`(?i)^(?:[0-9]{1,5}|true|false|yes|no|on|off|none|null|auto|enabled|disabled|default|production|staging|` +
		`development|preview|test|testing|local|localhost|debug|trace|info|notice|warn|warning|error|json|text|utf-8|utc|http|https)$`)
)

// SecretsOf gives the values of an environment that nobody is to see.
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

// openEnv opens the deployment's environment, and hides its values from the log.
func (a *Agent) openEnv(ctx context.Context, d *fsm.Deployment, log *stepLog) (map[string]string, error) {
	if len(d.Spec.Env) == 0 {
		return nil, nil
	}
	env, err := a.cfg.Apps.Secrets.Env(ctx, d.Spec.Env)
	if err != nil {
		return nil, fmt.Errorf("open the environment of deployment %s: %w", d.ID, err)
	}
	log.hide(a.cfg.Apps.Mask, SecretsOf(env)...)
	return env, nil
}

// credential opens a stored credential for a project, and hides its secret from the log; the name "" gives one that shows nothing. Whom the
// credential is for may have changed since the deployment was taken.
func (a *Agent) credential(ctx context.Context, project, name string, log *stepLog) (Credential, error) {
	if name == "" {
		return Credential{}, nil
	}
	if known := a.cfg.Replica.State().Credential(name); known != nil && !known.Serves(project) {
		return Credential{}, errs.New(errs.Policy, "the credential %q is no longer for project %q", name, project).
			WithHint("name another one, or ask an operator: kontiki credential allow")
	}
	c, err := a.cfg.Apps.Secrets.Credential(ctx, name)
	if err != nil {
		return Credential{}, fmt.Errorf("open the credential %s: %w", name, err)
	}
	log.hide(a.cfg.Apps.Mask, c.Secret)
	return c, nil
}
