package dashboard

import (
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// CanHaveDatabases reports whether the project is, or may become, a container application of its own.
func (p *projectPage) CanHaveDatabases() bool {
	return p.PreviewOf == "" && (p.Active == nil || p.Active.HasContainers())
}

// reuseWording names the form's checkbox where the API's hints and warnings name the CLI flag.
var reuseWording = strings.NewReplacer("with --reuse-volume", "with “Reuse existing volume”",
	"wrote the data, run:", "wrote the data, select its engine and “Reuse existing volume” and leave the image empty, or run:")

// addDatabase refuses a plan with warnings, unless the user has accepted them.
func addDatabase(v *request) (string, error) {
	field := func(name string) string { return strings.TrimSpace(v.PostForm.Get(name)) }
	in := api.AddDatabase{Engine: fsm.DatabaseEngine(field("engine")), Name: field("name"), Variable: field("variable"), Image: field("image"),
		Replicated: field("replicated") != "", ReuseVolume: field("reuse_volume") != ""}
	plan, err := v.api.PlanAddDatabase(v.Context(), v.project(), in)
	if err != nil && errs.Transient(err) { // the request below reports any other error, unless it is a retry of one that succeeded
		return "", err
	}
	var warnings []string
	for _, c := range plan.Changes {
		if c.Warning {
			warnings = append(warnings, reuseWording.Replace(c.Message))
		}
	}
	if len(warnings) > 0 && field("accept") == "" {
		return "", errs.New(errs.Conflict, "the plan has warnings: %s", strings.Join(warnings, "; ")).WithField("accept").WithHint("select “Continue despite warnings”")
	}
	created, err := v.api.AddDatabase(v.Context(), v.project(), in)
	if e := errs.From(err); e != nil {
		return "", e.WithHint("%s", reuseWording.Replace(e.Hint))
	}
	return "/deployments/" + created.Deployment.ID, nil
}
