package deployments

import (
	"net/http"
	"net/url"
	"path"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// Limits on a project's webhook.
const (
	maxPatterns   = 50
	maxPattern    = 200
	minHookSecret = 16
	maxHookSecret = 256
)

func hookPath(project string) string { return "/hooks/" + url.PathEscape(project) }

func hookScope(project string) string { return "hook/" + project }

func (s *Handlers) GetHook(c *rest.Call, _ *fsm.State, p *fsm.Project) error {
	name := p.Name
	if p.Hook == nil {
		return errs.New(errs.NotFound, "project %q has no webhook", errs.Clip(name)).WithHint("create a webhook with: kontiki webhook set %s --git URL", name)
	}
	return c.Reply(http.StatusOK, api.Hook{Path: hookPath(name), Git: p.Hook.Git, Branches: p.Hook.Branches, Key: p.Hook.Secret.Key,
		Environment: p.Hook.Environment, StatusCredential: p.Hook.StatusCredential, StatusError: p.CommitStatusError})
}

// PutHook sets the project's webhook and generates a secret unless one is given. Only this response contains the
// secret.
func (s *Handlers) PutHook(c *rest.Call, in api.HookSet) error {
	project := c.Param("project")
	if err := checkPatterns(in.Branches); err != nil {
		return err
	}
	if in.Environment != "" {
		if err := rest.CheckName("environment", "environment", in.Environment); err != nil {
			return err
		}
	}
	git, err := s.checkGit(c, &in.Git)
	if err != nil {
		return err
	}
	if in.Secret == "" {
		if in.Secret, err = c.NewSecret("hook of " + project); err != nil {
			return err
		}
	}
	if len(in.Secret) < minHookSecret || len(in.Secret) > maxHookSecret || !fsm.Printable(in.Secret) {
		return errs.New(errs.Invalid, "invalid webhook secret (%d bytes): must be %d to %d bytes of printable text", len(in.Secret), minHookSecret, maxHookSecret).WithField("secret").
			WithHint("use %d to %d bytes, or omit it to generate one", minHookSecret, maxHookSecret)
	}
	sealed, err := c.Seal(hookScope(project), in.Secret)
	if err != nil {
		return err
	}
	hook := &fsm.Hook{Secret: sealed, Git: *git, Branches: in.Branches, Environment: in.Environment, StatusCredential: in.StatusCredential}
	if _, err := c.Propose(fsm.ProjectHook{Project: project, Hook: hook}, rest.Confidential{Content: c.Doc}); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, api.HookCreated{Path: hookPath(project), Secret: in.Secret})
}

func checkPatterns(patterns []string) error {
	if len(patterns) > maxPatterns {
		return errs.New(errs.Invalid, "too many branch patterns (%d)", len(patterns)).WithField("branches").WithHint("use at most %d", maxPatterns)
	}
	for _, p := range patterns {
		if _, err := path.Match(p, "x"); err != nil || p == "" || len(p) > maxPattern || !fsm.Printable(p) {
			return errs.New(errs.Invalid, "invalid branch pattern %q", errs.Clip(p)).WithField("branches").WithHint("use names such as main, or patterns such as release/*")
		}
	}
	return nil
}

func (s *Handlers) DeleteHook(c *rest.Call) error {
	return c.Submit(fsm.ProjectHook{Project: c.Param("project")})
}
