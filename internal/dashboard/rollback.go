package dashboard

import (
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

// rollback is what going back to a version would do.
type rollback struct {
	Number  string // that was asked for, "" for the version before the one that serves
	Plan    api.RollbackPlan
	Refused *errs.Error // why it cannot be gone back to
}

// Lines returns the plan as the command line shows it.
func (r *rollback) Lines() []plantext.Line { return plantext.Steps(r.Plan.Plan) }

// versionBefore asks for the version that served before, as the cluster decides.
const versionBefore = "before"

func (v *visit) planRollback(to string) *rollback {
	out, q := &rollback{Number: to}, url.Values{"deployment": {to}}
	if to == versionBefore {
		out.Number, q = "", nil
	}
	if err := v.ask.get(projectPath(v)+"/rollback", q, &out.Plan); err != nil {
		out.Refused = errs.From(err)
		return out
	}
	out.Number = number(out.Plan.Target)
	return out
}

// planEnvApply returns the plan of redeploying with the current variables.
func (v *visit) planEnvApply() *rollback {
	out := &rollback{}
	if err := v.ask.get(projectPath(v)+"/rollback", url.Values{"variables": {"true"}}, &out.Plan); err != nil {
		out.Refused = errs.From(err)
	}
	return out
}

// rollBack goes back to a version or, with variables, has the one that serves run again with those that there are now.
func rollBack(v *visit) (string, error) {
	in := api.Rollback{Deployment: v.PostForm.Get("deployment"), Variables: v.PostForm.Get("variables") != ""}
	var made fsm.Deployment
	if err := v.ask.send(http.MethodPost, projectPath(v)+"/rollback", nil, in, &made); err != nil {
		return "", err
	}
	return "/deployments/" + made.ID, nil
}
