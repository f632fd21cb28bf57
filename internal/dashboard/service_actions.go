package dashboard

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/plantext"
)

// operateServices returns the handler that restarts, stops or starts the form's service, or else all services.
func operateServices[T any](operate func(c *client.Client, ctx context.Context, project string, services ...string) (T, error)) func(*request) (string, error) {
	return func(v *request) (string, error) {
		var services []string
		if name := v.PostForm.Get("service"); name != "" {
			services = []string{name}
		}
		return projectURL(v), errOf(operate(v.api.Client, v.Context(), v.project(), services...))
	}
}

// editPage is the form for the settings of a live service or, once it is submitted, its plan.
type editPage struct {
	Project string
	service
	Live    string            // ID of the live deployment
	Values  map[string]string // form values, keyed as in config.ServiceSettings
	Before  map[string]string // the live values
	Changed map[string]string // the values that differ from the live ones
	Error   *errs.Error
	Plan    *editPlan
}

type editPlan struct {
	Lines      []plantext.Line
	Overwrites []api.PlanChange // whether later deployments will keep or undo the edit
	Back       string           // URL of the form with the same values
}

// Title returns the page's heading.
func (p editPage) Title() string {
	if _, scales := p.Changed["replicas"]; scales && len(p.Changed) == 1 && p.Plan != nil {
		return "Scale " + cmp.Or(p.Name, p.Project)
	}
	return "Edit " + cmp.Or(p.Name, p.Project)
}

// editField is one input of the edit form.
type editField struct {
	Key, Label, Placeholder, Value string
	Invalid                        bool
}

// Field returns the input for a setting.
func (p editPage) Field(key, label, placeholder string) editField {
	return editField{Key: key, Label: label, Placeholder: placeholder, Value: p.Values[key], Invalid: p.Error != nil && p.Error.Field == key}
}

// readEdit loads the service that a form names, and returns the update for the form's values. An invalid value is reported in
// the page's Error.
func (v *request) readEdit(form url.Values) (p editPage, in api.UpdateServices, err error) {
	project, err := v.api.Project(v.Context(), v.project())
	if err != nil {
		return p, in, err
	}
	if project.Active == "" {
		return p, in, errs.New(errs.Conflict, "project %q has no live deployment", project.Name).WithHint("deploy the project first")
	}
	live, err := v.api.Deployment(v.Context(), project.Active)
	if err != nil {
		return p, in, err
	}
	services, err := v.readServices(live)
	if err != nil {
		return p, in, err
	}
	i := slices.IndexFunc(services, func(s service) bool { return s.Name == form.Get("service") && !s.OneShot })
	if i < 0 {
		return p, in, errs.New(errs.NotFound, "project %q has no service %q", project.Name, errs.Clip(form.Get("service")))
	}
	p = editPage{Project: project.Name, service: services[i], Live: live.ID, Before: services[i].Settings(), Values: services[i].Settings(), Changed: map[string]string{}}
	for key, current := range p.Values {
		// The field "was.<key>" has the value that the form showed. An untouched field must not undo a later change.
		untouched := form.Has("was."+key) && form.Get("was."+key) == form.Get(key)
		if text := strings.ReplaceAll(form.Get(key), "\r\n", "\n"); form.Has(key) && !untouched && text != current {
			p.Values[key], p.Changed[key] = text, text
		}
	}
	update, err := config.ParseServiceUpdate(p.scaledSpec(), p.Changed)
	if err != nil {
		p.Error = errs.From(err)
	}
	update.Name = p.Name
	return p, api.UpdateServices{Services: []fsm.ServiceUpdate{update}, From: cmp.Or(form.Get("from"), live.ID)}, nil
}

// editService shows the form, or its plan if the query has the review parameter.
func editService(v *request) (view, error) {
	q := v.URL.Query()
	p, in, err := v.readEdit(q)
	if err != nil {
		return view{}, err
	}
	if q.Has("review") && p.Error == nil {
		plan, err := v.api.PlanUpdateServices(v.Context(), v.project(), in)
		if err != nil {
			p.Error = errs.From(err)
		} else {
			q.Del("review")
			p.Plan = editPlanOf(plan, v.URL.Path+"?"+q.Encode())
		}
	}
	return view{name: "edit", title: p.Title(), data: &p, events: projectEvents(p.Project)}, nil
}

func editPlanOf(plan api.Plan, back string) *editPlan {
	out := &editPlan{Back: back}
	var changes []api.PlanChange
	for _, c := range plan.Changes {
		if c.Kind == api.ChangeOverwrite {
			out.Overwrites = append(out.Overwrites, c)
		} else {
			changes = append(changes, c)
		}
	}
	plan.Changes = changes
	out.Lines = plantext.OperationSteps(plan)
	return out
}

// updateService applies the edit, unless another deployment has gone live since its plan was shown.
func updateService(v *request) (string, error) {
	p, in, err := v.readEdit(v.PostForm)
	if err != nil {
		return "", err
	}
	if p.Error != nil {
		return "", p.Error
	}
	return projectURL(v), errOf(v.api.UpdateServices(v.Context(), v.project(), in))
}
