package dashboard

import (
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// CanHaveDatabases reports whether the project is, or may become, a container application of its own.
func (p *projectPage) CanHaveDatabases() bool {
	return p.PreviewOf == "" && (p.Active == nil || p.Active.HasContainers())
}

func addDatabase(v *request) (string, error) {
	field := func(name string) string { return strings.TrimSpace(v.PostForm.Get(name)) }
	created, err := v.api.AddDatabase(v.Context(), v.project(), api.AddDatabase{Engine: fsm.DatabaseEngine(field("engine")), Name: field("name"),
		Variable: field("variable"), Image: field("image"), Replicated: field("replicated") != ""})
	return "/deployments/" + created.Deployment.ID, err
}
