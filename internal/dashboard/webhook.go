package dashboard

import (
	"cmp"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/internal/base/input"
)

// hookPart is the project's webhook.
type hookPart struct {
	api.Hook
	URL    string // URL to configure on the Git server
	Public bool   // Git servers trust the certificate at URL
	Secret string // set only for a new webhook
}

// readHook reads the project's webhook, if it has one.
func (v *request) readHook(p *projectPage) error {
	if p.Project.Hook == nil {
		return nil
	}
	found, err := v.api.Hook(v.Context(), v.project())
	if errs.CodeOf(err) == errs.NotFound { // removed in the meantime
		return nil
	}
	if err != nil {
		return err
	}
	p.Hook = &hookPart{Hook: found}
	p.Hook.URL, p.Hook.Public = v.hookURL(found.Path)
	return nil
}

// hookURL returns a webhook's URL on the API domain or, without one, on the dashboard's host.
func (v *request) hookURL(path string) (address string, public bool) {
	if host := v.layout.settings.APIDomain; host != "" {
		return strings.TrimSuffix(withPort("https", host, v.layout.settings.HTTPSPort, 443), "/") + path, true
	}
	u := url.URL{Scheme: "http", Host: v.Host, Path: path}
	if isHTTPS(v.Request) {
		u.Scheme = "https"
	}
	return u.String(), false
}

// Repository returns the repository URL without "https://" and ".git".
func (h hookPart) Repository() string {
	return strings.TrimSuffix(strings.TrimPrefix(h.Git.URL, "https://"), ".git")
}

// Fingerprint identifies the settings that the form shows. h may be nil.
func (h *hookPart) Fingerprint() string {
	return hookFingerprint(hookSettings(cmp.Or(h, &hookPart{}).Hook))
}

func hookSettings(h api.Hook) api.HookSet {
	return api.HookSet{Git: h.Git, Branches: h.Branches, Environment: h.Environment, StatusCredential: h.StatusCredential}
}

func hookFingerprint(h api.HookSet) string {
	return fingerprint(append([]string{h.Git.URL, h.Git.Credential, h.Environment, h.StatusCredential}, h.Branches...)...)
}

// setHook applies the submitted fields to the project's webhook, and generates a new secret.
func setHook(v *request) (string, error) {
	hook, err := v.api.Hook(client.WithConsistentReads(v.Context()), v.project())
	if err != nil && errs.CodeOf(err) != errs.NotFound {
		return "", err
	}
	in := hookSettings(hook)
	for name, value := range map[string]*string{"url": &in.Git.URL, "credential": &in.Git.Credential, "environment": &in.Environment, "status_credential": &in.StatusCredential} {
		if v.PostForm.Has(name) {
			*value = v.submitted(name)
		}
	}
	if v.PostForm.Has("branches") {
		in.Branches = input.List(v.submitted("branches"))
	}
	if err := v.checkShown("the webhook", hookFingerprint(hookSettings(hook)), hookFingerprint(in)); err != nil {
		return "", err
	}
	if hook.Git.URL == "" || in.Environment != hook.Environment {
		if err := v.checkHookEnvironment(in.Environment); err != nil {
			return "", err
		}
	}
	made, err := v.api.SetHook(v.Context(), v.project(), in)
	if err != nil {
		return "", err
	}
	return "", v.redisplay(func(p *projectPage) {
		if p.Hook != nil {
			p.Hook.Secret = made.Secret
		}
	})
}

// checkHookEnvironment refuses a webhook whose pushes would replace another environment, with its access rules and variables.
func (v *request) checkHookEnvironment(environment string) error {
	_, err := v.api.PlanDeploy(v.Context(), v.project(), api.PlanRequest{Environment: environment})
	if errs.CodeOf(err) != errs.Conflict || errs.From(err).Field != "environment" {
		return nil // the request that follows reports other errors
	}
	return errs.New(errs.Conflict, "the next push would replace the environment that the project runs").WithField("environment").
		WithHint("enter the environment of the live deployment, or first deploy the other one with kontiki deploy --replace-environment")
}

func removeHook(v *request) (string, error) {
	return projectURL(v), v.api.DeleteHook(v.Context(), v.project())
}
