package deployments

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/deploy"
)

// Rollback handles a rollback, the promotion of a preview, or a redeploy of the live deployment with the current
// variables. It reuses the build output, except that the last two redeploy Compose and Procfile services from their source.
func (s *Handlers) Rollback(c *rest.Call, in api.Rollback) error {
	b, err := s.rollbackCommand(c, in)
	if err != nil {
		return err
	}
	if err := checkPlanDigest(c, b, in.PlanDigest); err != nil {
		result, err := c.ReplayOr(err, c.Doc) // an earlier attempt changes the plan
		if err != nil {
			return err
		}
		return s.created(c, result, nil)
	}
	var warnings []string
	state := c.Replica.State()
	if p := state.Project(b.Project); p != nil {
		if d, err := state.Redeployment(p, b); err == nil { // ignore an error here: Apply returns the same error
			b.Missing, b.Because = s.missingImage(c, state, d)
			warnings = deploy.Warnings(restoredVariables(c, state, d, deploy.Redeployment(d).Changes(state)))
		}
	}
	result, err := c.Propose(b, c.Doc)
	if err != nil {
		return err
	}
	return s.created(c, result, warnings)
}

// checkPlanDigest returns an error if the plan of b no longer has the digest that the caller reviewed, if any.
func checkPlanDigest(c *rest.Call, b fsm.DeploymentRollback, reviewed string) error {
	if reviewed == "" {
		return nil
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	p := state.Project(b.Project)
	if p == nil {
		return fsm.NotFound("project", b.Project)
	}
	d, err := state.Redeployment(p, b)
	if err != nil {
		return err
	}
	if planDigest(c, state, d) != reviewed {
		return errs.New(errs.Conflict, "project %q has changed since the plan was shown", p.Name).WithField("plan_digest").WithHint("reload the plan and review it again")
	}
	return nil
}

// planDigest returns api.RollbackPlan.Digest for the redeployment d. It leaves out what nodes report, so that every node
// computes the same digest.
func planDigest(c *rest.Call, state *fsm.State, d *fsm.Deployment) string {
	target := state.Deployment(cmp.Or(d.RollbackOf, d.Rebuilds))
	changes := append(restoredVariables(c, state, d, deploy.Redeployment(d).Changes(state)), deploy.DroppedVariables(target, d)...)
	superseded := []string{state.Project(d.Project).Active}
	for o := range state.DeploymentsOf(d.Project, 0) {
		if !o.Preview && !o.Status.Terminal() {
			superseded = append(superseded, o.ID)
		}
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%s %s %#v", superseded, target.ID, changes)))
}

// rollbackCommand returns the command for a request.
func (s *Handlers) rollbackCommand(c *rest.Call, in api.Rollback) (b fsm.DeploymentRollback, err error) {
	b = fsm.DeploymentRollback{ID: fsm.NewID(), Project: c.Param("project"), Variables: in.Variables, ConfirmStateful: in.ConfirmStateful, KeepVariables: in.KeepVariables,
		Reason: "rolled back by " + c.Actor()}
	if !in.Variables {
		if b.Target, err = s.rollbackTarget(c, b.Project, in.Deployment); err != nil {
			return b, err
		}
		state := c.Replica.State()
		if d := state.Deployment(b.Target); d != nil && d.Project == b.Project && d.Preview && !in.ReplaceEnvironment {
			b.KeepEnvironment = true
			err = deploy.CheckPreviewEnvironment(state, d, func(name string, a, b fsm.Sealed) bool { return c.SameValue(name, a, b) })
		}
		return b, err
	}
	if in.Deployment != "" {
		return b, errs.New(errs.Invalid, "new environment variables can only be applied to the live deployment, but deployment %s was specified", errs.Clip(in.Deployment)).WithField("deployment").
			WithHint("omit the deployment field, or first roll back to the specified deployment")
	}
	b.Reason = "redeployed with the current variables by " + c.Actor()
	return b, nil
}

// PlanRollback returns the target and the plan of a rollback, a promotion or an update of variables.
func (s *Handlers) PlanRollback(c *rest.Call) error {
	if err := rest.CheckName("project", "project", fsm.ParentProject(c.Param("project"))); err != nil {
		return err
	}
	if _, err := c.View(); err != nil { // the target must be as recent as the request asks for
		return err
	}
	variables, err := c.Query.Flag("variables")
	if err != nil {
		return err
	}
	keep, err := c.Query.Flag("keep_variables")
	if err != nil {
		return err
	}
	replace, err := c.Query.Flag("replace_environment")
	if err != nil {
		return err
	}
	b, err := s.rollbackCommand(c, api.Rollback{Deployment: c.Query["deployment"], Variables: variables, KeepVariables: keep, ReplaceEnvironment: replace})
	if err != nil {
		return err
	}
	state, project, err := c.ViewProject()
	if err != nil {
		return err
	}
	d, err := state.Redeployment(project, b)
	if err != nil {
		return err
	}
	target := state.Deployment(cmp.Or(d.RollbackOf, d.Rebuilds))
	if _, why := s.missingImage(c, state, d); why != "" {
		return fsm.ImageGone(target, why)
	}
	b.ConfirmStateful = len(state.StatefulChanges(d)) > 0 // the plan lists them, so that the user can confirm them
	if err := c.DryRun(b); err != nil {
		return err
	}
	plan := api.RollbackPlan{Plan: deploy.Redeployment(d).Plan(state, s.Hosts(c.Request.Context())), Target: *withoutHashes(state.WithServices(target))}
	if state.Has(feature.PlanDigests) { // a leader of an earlier version would reject it
		plan.Digest = planDigest(c, state, d)
	}
	plan.Changes = append(restoredVariables(c, state, d, plan.Changes), deploy.DroppedVariables(target, d)...)
	if live := state.ActiveOf(project); live == nil { // a preview becomes the first live deployment
		plan.Changes = append(plan.Changes, deploy.EmptyVolumes(state, d.Project, state.VolumeUses(target), c.CanView(""))...)
	} else if live.Automatic && live.Replaced == target.ID {
		plan.Changes = append(plan.Changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeService, Warning: true,
			Message: fmt.Sprintf("return to #%d, which failed and was rolled back automatically by #%d", target.Number, live.Number)})
	} else if live.Replaced == target.ID && live.Operation == "" && !live.AppliesVariables() && state.RollsBack(live) { // the command may have been repeated by mistake
		plan.Changes = append(plan.Changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeService, Warning: true,
			Message: fmt.Sprintf("undo the rollback #%d, and return to #%d", live.Number, target.Number)})
	}
	for _, live := range state.StatefulChanges(d) {
		plan.Stateful = append(plan.Stateful, cmp.Or(live.Service, live.Project))
	}
	return c.Reply(http.StatusOK, plan)
}

// restoredVariables turns the changes of variables in the rollback d into warnings, because an earlier value may be a revoked
// secret, and a preview's may be meant for tests. It drops those whose value stays the same.
func restoredVariables(c *rest.Call, state *fsm.State, d *fsm.Deployment, changes []api.PlanChange) (out []api.PlanChange) {
	p := state.Project(d.Project)
	live := state.ActiveOf(p)
	promotes := d.RollbackOf != "" && state.Promotes(d)
	if live != nil && d.Rebuilds != "" && state.Promotes(d) && replacesFiles(c, live, d) {
		return append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeVariable, Warning: true,
			Message: "replace the content of an env file, config or secret with the preview's, which can give a database another name or password; to keep the live one, deploy the code with the live file instead"})
	}
	if live == nil || !state.RollsBack(d) && !promotes {
		return changes
	}
	current := state.CurrentEnv(p, live)
	for _, change := range changes {
		name, restored := change.Name, d.Spec.Env[change.Name]
		shown, inCommand := fsm.CutCommandVariable(name)
		switch {
		case change.Kind != api.ChangeVariable || change.Action == api.PlanRemove:
		case c.SameValue(name, restored, live.Spec.Env[name]):
			continue
		case c.SameValue(name, restored, current[name]):
		case promotes && inCommand:
			change.Warning, change.Message = true, "replace the value of ${"+shown+"} in commands with the preview's; to keep the live one, deploy the folder instead"
		case promotes:
			if _, replaces := current[name]; replaces {
				change.Warning, change.Message = true, "replace variable "+name+" with the preview's value; to keep the live one, store it with kontiki env set"
			}
		case inCommand:
			change.Warning, change.Message = true, earlierInCommands(shown)
		case slices.Contains(p.RestoredVariables(live), name): // it has its own warning
		case p.EnvChanged[name].Restored:
			change.Warning, change.Message = true, "restore the earlier value of variable "+name+"; if the data from the trash needs the current one, roll back with --keep-variables"
		default:
			change.Warning, change.Message = true, "restore the earlier value of variable "+name+"; if it is a revoked secret, roll back with --keep-variables"
		}
		out = append(out, change)
	}
	for _, key := range slices.Sorted(maps.Keys(d.Spec.Env)) { // even --keep-variables restores those that the live commands do not use
		if name, found := fsm.CutCommandVariable(key); found && !promotes && live.Spec.Env[key].Key == "" {
			out = append(out, api.PlanChange{Action: api.PlanAdd, Kind: api.ChangeVariable, Name: key, Warning: true, Message: earlierInCommands(name)})
		}
	}
	if !promotes && replacesFiles(c, live, d) {
		return append(out, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeVariable, Warning: true,
			Message: "restore the earlier content of an env file, config or secret; if it has a revoked secret, deploy the earlier code with the current file instead"})
	}
	return out
}

// replacesFiles reports whether d has other content for an env file, config or secret of the live deployment.
func replacesFiles(c *rest.Call, live, d *fsm.Deployment) bool {
	for name, next := range d.Spec.Env {
		_, inCommand := fsm.CutCommandVariable(name)
		if now, has := live.Spec.Env[name]; has && !inCommand && strings.HasPrefix(name, fsm.PrivateVariable("")) && !c.SameValue(name, next, now) {
			return true
		}
	}
	return false
}

func earlierInCommands(name string) string {
	return "restore the earlier value of ${" + name + "} in commands; if it is a revoked secret, deploy the earlier code with the current value instead"
}

// missingImage checks that the images needed by the rollback d are still available. If no node can get one of them, it
// returns the ID of the deployment or service that needs it, and the reason.
func (s *Handlers) missingImage(c *rest.Call, state *fsm.State, d *fsm.Deployment) (id, why string) {
	for _, w := range state.Workloads(state.Deployment(d.RollbackOf)) {
		if w.OneShot || w.Replica > 0 || w.Attached != "" || w.Service != "" && state.Unchanged(w) != nil {
			continue
		}
		if why := s.unobtainable(c, w); why != "" {
			return w.ID, why
		}
	}
	return "", ""
}

// unobtainable returns the reason why no node can get the deployment's image, or "" if a node can get it or the answer
// is unknown. The cluster keeps no copy of images that come from a registry.
func (s *Handlers) unobtainable(c *rest.Call, d *fsm.Deployment) string {
	if s.Obtainable == nil || d.Artifact.Image == nil || d.Artifact.Content != "" {
		return ""
	}
	err := s.Obtainable(c.Request.Context(), d)
	if errs.CodeOf(err) != errs.ImageMissing {
		return ""
	}
	return errs.Line(err.Error())
}

// rollbackTarget resolves a deployment ID or number within the project to an ID. It returns "" for an empty name. If
// the deployment is not found locally, it catches up with the leader and looks again.
func (s *Handlers) rollbackTarget(c *rest.Call, project, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	number, err := strconv.ParseUint(name, 10, 64)
	if err != nil && !fsm.ValidID(name) || err == nil && number == 0 {
		return "", errs.New(errs.Invalid, "%q is not a deployment number or ID", errs.Clip(name)).WithField("deployment").WithHint("use the deployment's number or ID")
	}
	for round := range 2 {
		state := c.Replica.State()
		if d := state.DeploymentNamed(project, name); d != nil {
			return d.ID, nil
		}
		if round == 0 {
			if err := c.CatchUp(); err != nil {
				return "", err
			}
		}
	}
	if c.Replica.State().Project(project) == nil {
		return "", fsm.NotFound("project", project)
	}
	return "", errs.New(errs.NotFound, "project %q has no deployment %s", errs.Clip(project), errs.Clip(name)).WithField("deployment").
		WithHint("list the project's deployments with: kontiki deployments --project %s", project)
}
