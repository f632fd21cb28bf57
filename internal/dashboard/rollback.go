package dashboard

import (
	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

// rollback is the plan for a rollback.
type rollback struct {
	Number        string // requested deployment; "" for the previous one
	Plan          api.RollbackPlan
	Live          bool // the live deployment is redeployed with the current variables
	KeepVariables bool
	Refused       *errs.Error // why the rollback is not possible
}

// Lines returns the plan in the same form as the CLI prints it.
func (r *rollback) Lines() []plantext.Line { return plantext.Steps(r.Plan.Plan) }

// Rebuilds reports whether the redeployment reads the compose files again. That is needed when variables change,
// because the services are derived from them.
func (r *rollback) Rebuilds() bool {
	return len(r.Plan.Target.ServiceNames()) > 0 && (r.Plan.Target.Preview || r.Plan.Target.Status == fsm.StatusActive)
}

// Rollback targets other than a number.
const (
	previousDeployment = "before" // the cluster selects the previous deployment
	liveDeployment     = "live"
)

func (v *request) planRollback(to string) *rollback {
	switch to {
	case liveDeployment:
		return v.planEnvApply()
	case previousDeployment:
		to = ""
	}
	keep := v.URL.Query().Get("keep_variables") != ""
	plan, err := v.api.RollbackPlanWith(v.Context(), v.project(), api.Rollback{Deployment: to, KeepVariables: keep})
	out := &rollback{Number: to, Plan: plan, KeepVariables: keep}
	if err != nil {
		out.Refused = errs.From(err)
		return out
	}
	out.Number = number(out.Plan.Target)
	return out
}

// planEnvApply returns the plan of redeploying with the current variables.
func (v *request) planEnvApply() *rollback {
	plan, err := v.api.ApplyEnvPlan(v.Context(), v.project())
	if err != nil {
		return &rollback{Live: true, Refused: errs.From(err)}
	}
	return &rollback{Live: true, Plan: plan}
}

// rollBack rolls back to a deployment or, if the variables field is set, redeploys the live one with the current
// variables. It fails if the plan has changed since it was shown.
func rollBack(v *request) (string, error) {
	in := api.Rollback{Deployment: v.PostForm.Get("deployment"), Variables: v.PostForm.Get("variables") != "",
		ConfirmStateful: v.PostForm.Get("confirm_stateful") != "", KeepVariables: v.PostForm.Get("keep_variables") != "", PlanDigest: v.PostForm.Get("plan_digest")}
	made, err := v.api.RollbackWith(v.Context(), v.project(), in)
	if err != nil {
		return "", err
	}
	return "/deployments/" + made.ID, nil
}
