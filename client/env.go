package client

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"unicode/utf8"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Env lists the names of a project's environment variables. Values cannot be read.
func (c *Client) Env(ctx context.Context, project string) (api.EnvNames, error) {
	return get[api.EnvNames](ctx, c, projectPath(project)+"/env", nil)
}

// ChangeEnv sets and removes environment variables for future deployments, and returns the resulting names.
func (c *Client) ChangeEnv(ctx context.Context, project string, in api.EnvChange) (api.EnvNames, error) {
	return c.changeEnv(ctx, projectPath(project)+"/env", in)
}

func (c *Client) changeEnv(ctx context.Context, path string, in api.EnvChange) (api.EnvNames, error) {
	if err := checkText(in.Set); err != nil {
		return api.EnvNames{}, err
	}
	return send[api.EnvNames](ctx, c, http.MethodPatch, path, in)
}

// checkText rejects values that are not UTF-8. JSON would replace their bytes before a node could reject them.
func checkText(env map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if !utf8.ValidString(env[name]) {
			return errs.New(errs.Invalid, "the value of %s contains invalid UTF-8", errs.Clip(name)).WithHint("encode the value, for example as base64")
		}
	}
	return nil
}

// ApplyEnvPlan returns the plan of ApplyEnv. Nodes of earlier versions return errs.Invalid for the field "variables".
func (c *Client) ApplyEnvPlan(ctx context.Context, project string) (api.RollbackPlan, error) {
	return c.RollbackPlanWith(ctx, project, api.Rollback{Variables: true})
}

// ApplyEnv redeploys the project's live deployment with the current variables.
func (c *Client) ApplyEnv(ctx context.Context, project string) (fsm.Deployment, error) {
	return send[fsm.Deployment](ctx, c, http.MethodPost, projectPath(project)+"/rollback", api.Rollback{Variables: true})
}

// RevealVariable returns the value of a variable. The request is recorded in the audit log.
func (c *Client) RevealVariable(ctx context.Context, project, name string) (api.Variable, error) {
	return send[api.Variable](ctx, c, http.MethodPost, projectPath(project)+"/env/"+url.PathEscape(name)+"/reveal", nil)
}

// RevealComposeFile returns the compose file of a project that was deployed from that file alone. The request is recorded in
// the audit log.
func (c *Client) RevealComposeFile(ctx context.Context, project string) (api.ComposeFile, error) {
	return send[api.ComposeFile](ctx, c, http.MethodPost, projectPath(project)+"/compose-file/reveal", nil)
}
