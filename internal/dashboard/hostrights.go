package dashboard

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// hostRight is a granted host right and the live services that require it.
type hostRight struct {
	Right  string
	UsedBy []string
}

func hostRightsOf(p fsm.Project, services []service) (out []hostRight) {
	for i, right := range p.HostRights {
		row, revoked := hostRight{Right: right}, p
		revoked.HostRights = slices.Delete(slices.Clone(p.HostRights), i, i+1)
		for _, s := range services {
			if len(revoked.MissingHostRights(s.Spec)) > len(p.MissingHostRights(s.Spec)) {
				row.UsedBy = append(row.UsedBy, cmp.Or(s.Name, p.Name))
			}
		}
		out = append(out, row)
	}
	return out
}

// changeHostRight returns the handler of the form that grants or revokes a host right.
func changeHostRight(action string) func(*request) (string, error) {
	return func(v *request) (string, error) {
		in := api.HostRight{Right: strings.TrimSpace(v.PostForm.Get("right"))}
		return projectURL(v), v.api.send(http.MethodPost, projectPath(v)+"/host-rights/"+action, nil, in, nil)
	}
}
