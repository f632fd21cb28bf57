package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"kontiki/client"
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
func changeHostRight(change func(c *client.Client, ctx context.Context, project, right string) (fsm.Project, error)) func(*request) (string, error) {
	return func(v *request) (string, error) {
		return projectURL(v), errOf(change(v.api.Client, v.Context(), v.project(), strings.TrimSpace(v.PostForm.Get("right"))))
	}
}
