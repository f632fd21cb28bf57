// Package databases handles the API routes of databases.
package databases

import (
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// Handlers holds the handlers' dependencies, which httpapi.Deps documents.
type Handlers struct {
	Observer       *rest.Observer
	NormalizeImage func(string) (string, error)
	Archive        Archive
}

// lookup returns the database that the request's path names. If engines are given, it must have one of them.
func lookup(c *rest.Call, state *fsm.State, p *fsm.Project, engines ...fsm.DatabaseEngine) (fsm.Database, error) {
	return state.Database(p, serviceOf(c), engines...)
}

// serviceOf returns the service in the request's path, or "" for the project's only database.
func serviceOf(c *rest.Call) string {
	if c.Param("service") == api.OnlyDatabase {
		return ""
	}
	return c.Param("service")
}

func (s *Handlers) ListAllDatabases(c *rest.Call, state *fsm.State) error {
	out, blocked := api.Databases{Items: []api.Database{}}, c.BlockedDatabases(state, "")
	for p := range state.Projects("") {
		if c.CanView(p.Name) {
			out.Items = append(out.Items, describeAll(state, p, blocked)...)
		}
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) ListDatabases(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	return c.Reply(http.StatusOK, api.Databases{Items: describeAll(state, p, c.BlockedDatabases(state, p.Name))})
}

func describeAll(state *fsm.State, p *fsm.Project, blocked api.Replications) []api.Database {
	out := []api.Database{}
	for _, d := range state.Databases(p) {
		shown := describe(state, p, d)
		shown.Health = blocked.ConfirmService(p.Name, d.Service, shown.Health)
		out = append(out, shown)
	}
	return out
}

func describe(state *fsm.State, p *fsm.Project, d fsm.Database) api.Database {
	w := d.Workload
	out := api.Database{Project: p.Name, Service: d.Service, Engine: d.Engine, Attached: d.Attached, Mode: d.Mode(), Variable: w.Variable(),
		Nodes: []string{}, Volumes: []string{}, Health: state.HealthOf(w)}
	if w.Source.Image != nil {
		out.Image = w.Source.Image.Reference
	}
	for _, i := range w.Instances {
		out.Nodes = append(out.Nodes, i.Node)
	}
	for _, v := range w.Spec.Container.Volumes {
		out.Volumes = append(out.Volumes, v.Name)
	}
	return out
}
