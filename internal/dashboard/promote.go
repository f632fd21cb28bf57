package dashboard

import (
	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/plantext"
)

// promotePage asks for the target of a promotion, and shows its plan.
type promotePage struct {
	From, To   string
	Targets    []string
	Deployment api.PlanDeployment
	Lines      []plantext.Line
	Refused    *errs.Error
}

func planPromotion(v *request) (view, error) {
	p := promotePage{From: v.project(), To: v.URL.Query().Get("to")}
	if _, err := v.api.Project(v.Context(), p.From); err != nil {
		return view{}, err
	}
	rows, err := v.rows()
	if err != nil {
		return view{}, err
	}
	for _, row := range rows {
		if row.Name != p.From && v.layout.Lacks("POST /api/projects/:project/promotions", row.Name) == "" {
			p.Targets = append(p.Targets, row.Name)
		}
	}
	if p.To != "" {
		if plan, err := v.api.PlanPromotion(v.Context(), p.To, api.Promotion{From: p.From}); err != nil {
			p.Refused = errs.From(err)
		} else {
			p.Deployment, p.Lines = plan.From, plantext.Promotion(plan, p.From)
		}
	}
	return view{name: "promote", title: "Promote " + p.From, data: p}, nil
}

// promote releases the deployment that the plan showed, even if another one has gone live since.
func promote(v *request) (string, error) {
	made, err := v.api.Promote(v.Context(), v.PostForm.Get("to"), api.Promotion{From: v.project(), Deployment: v.PostForm.Get("deployment")})
	return "/deployments/" + made.ID, err
}
