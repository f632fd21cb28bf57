package projects

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/config"
	"kontiki/internal/deploy"
)

func (s *Handlers) GetEnv(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	return c.Reply(http.StatusOK, envNames(state, p))
}

// envNames returns a project's variable names, who changed them and which changes are not live yet. Static sites do not
// use variables, so they never have pending changes.
func envNames(state *fsm.State, p *fsm.Project) api.EnvNames {
	var pending []string
	active := state.ActiveOf(p)
	if active != nil && active.HasContainers() && !active.OnlyDatabases() {
		pending = state.PendingEnv(p, active)
	}
	named := func(name, key string) api.EnvName {
		changed := p.EnvChanged[name]
		return api.EnvName{Name: name, Key: key, By: changed.By, At: changed.At, Pending: slices.Contains(pending, name),
			Unused: key != "" && active != nil && !active.Uses(name)}
	}
	out := api.EnvNames{Items: []api.EnvName{}}
	for _, name := range slices.Sorted(maps.Keys(p.Env)) {
		out.Items = append(out.Items, named(name, p.Env[name].Key))
	}
	for _, name := range slices.Sorted(maps.Keys(p.EnvChanged)) {
		if p.EnvChanged[name].Removed {
			out.Removed = append(out.Removed, named(name, ""))
		}
	}
	if active == nil {
		return out
	}
	for _, name := range slices.Sorted(maps.Keys(active.Spec.Env)) {
		if _, listed := p.Env[name]; !listed && !slices.Contains(pending, name) && !strings.HasPrefix(name, fsm.CommandVariable("")) {
			out.Deployment = append(out.Deployment, api.EnvName{Name: name, Key: active.Spec.Env[name].Key, By: active.Actor, At: active.CreatedAt})
		}
	}
	return out
}

// readEnvChange validates a request to change variables, and returns it with any warnings. Values are encrypted before they leave
// this node.
func (s *Handlers) readEnvChange(c *rest.Call) (fsm.ProjectEnv, []string, error) {
	var in api.EnvChange
	if err := c.DecodeJSON(&in); err != nil {
		return fsm.ProjectEnv{}, nil, err
	}
	var warnings []string
	if in.File != "" {
		found, err := config.ParseEnvFile(".env", []byte(in.File), nil, func(w string) { warnings = append(warnings, w) })
		if err != nil {
			return fsm.ProjectEnv{}, nil, errs.From(err).WithField("file")
		}
		maps.Copy(found, in.Set)
		in.Set = found
	}
	if len(in.Set)+len(in.Unset) == 0 {
		return fsm.ProjectEnv{}, nil, errs.New(errs.Invalid, "the request contains no changes").WithField("set").WithHint("specify `set`, `unset` or both in the request body")
	}
	if err := deploy.CheckEnv("set", in.Set); err != nil {
		return fsm.ProjectEnv{}, nil, err
	}
	for _, name := range in.Unset {
		if err := fsm.CheckEnvName("unset", name); err != nil {
			return fsm.ProjectEnv{}, nil, err
		}
		if _, both := in.Set[name]; both {
			return fsm.ProjectEnv{}, nil, errs.New(errs.Invalid, "the variable %s is listed in both `set` and `unset`", name).WithField("unset").WithHint("remove the variable from one of the two fields")
		}
	}
	sealed, err := c.SealEnv(in.Set)
	if err != nil {
		return fsm.ProjectEnv{}, nil, err
	}
	return fsm.ProjectEnv{Project: c.Param("project"), Set: sealed, Unset: in.Unset}, warnings, nil
}

// ChangeEnv sets and removes variables for future deployments.
func (s *Handlers) ChangeEnv(c *rest.Call) error {
	change, warnings, err := s.readEnvChange(c)
	if err != nil {
		return err
	}
	if err := c.CheckRestoredValues(change.Project, change.Set); err != nil {
		return err
	}
	state, p, err := s.changeProject(c, change, rest.Confidential{Content: c.Doc})
	if err != nil {
		return err
	}
	out := envNames(state, p)
	if live := state.ActiveOf(p); live != nil {
		for _, name := range slices.Sorted(maps.Keys(change.Set)) {
			_, inCommand := live.Spec.Env[fsm.CommandVariable(name)]
			if _, inScript := live.Spec.Env[fsm.ScriptVariable(name)]; inCommand || inScript {
				warnings = append(warnings, "the commands in kontiki.yaml keep their value of ${"+name+"}; to change it, export it in your shell and run kontiki deploy")
			}
		}
	}
	out.Warnings = warnings
	return c.Reply(http.StatusOK, out)
}

// RevealVariable returns the value of a variable of the project, or else of its live deployment.
func (s *Handlers) RevealVariable(c *rest.Call) error {
	if err := c.CatchUp(); err != nil {
		return err
	}
	state, p, err := c.ViewProject()
	if err != nil {
		return err
	}
	name := c.Param("name")
	sealed, found := p.Env[name]
	if live := state.ActiveOf(p); !found && live != nil {
		sealed, found = live.Spec.Env[name]
	}
	if !found || strings.HasPrefix(name, fsm.PrivateVariable("")) { // the name is not audited, because it may be a pasted secret
		return errs.New(errs.NotFound, "project %q has no such variable", p.Name).WithField("name").WithHint("list the variables: kontiki env list %s", p.Name)
	}
	if err := c.RecordReveal(fsm.VariableReveal{Project: p.Name, Name: name}); err != nil {
		return err
	}
	value, err := c.Unseal("env/"+name, sealed)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, api.Variable{Name: name, Value: value})
}
