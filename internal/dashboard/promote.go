package dashboard

import (
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/plantext"
)

// promotePage asks for the target of a promotion, and shows its plan.
type promotePage struct {
	api.Promotion
	To       string
	Targets  []string
	Planned  api.PlanDeployment
	Replaces uint64 // see replacedNumber
	Number   uint64 // of the planned deployment
	Lines    []plantext.Line
	Refused  *errs.Error
}

func promotionOf(from string, form url.Values) api.Promotion {
	return api.Promotion{From: from, Environment: strings.TrimSpace(form.Get("environment")), ReplaceEnvironment: form.Get("replace-environment") != ""}
}

func planPromotion(v *request) (view, error) {
	p := promotePage{Promotion: promotionOf(v.project(), v.URL.Query()), To: v.URL.Query().Get("to")}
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
		if plan, err := v.api.PlanPromotion(v.Context(), p.To, p.Promotion); err != nil {
			p.Refused = errs.From(err)
		} else {
			p.Planned, p.Replaces, p.Number, p.Lines = plan.From, replacedNumber(plan.Plan), plan.Plan.Number, plantext.Promotion(plan, p.From)
		}
	}
	return view{name: "promote", title: "Promote " + p.From, data: p}, nil
}

// promote releases the deployment that the plan showed, even if another one has gone live since.
func promote(v *request) (string, error) {
	in := promotionOf(v.project(), v.PostForm)
	in.Deployment = v.PostForm.Get("deployment")
	if err := v.checkReplaced(v.PostForm.Get("to"), v.PostForm); err != nil {
		return "", err
	}
	if err := v.checkQueued(v.PostForm.Get("to"), api.InheritLive, v.PostForm.Get("number")); err != nil {
		return "", err
	}
	created, err := v.api.Promote(v.Context(), v.PostForm.Get("to"), in)
	return "/deployments/" + created.ID, err
}
