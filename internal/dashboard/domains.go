package dashboard

import (
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/input"
)

// changeDomains adds the entered domains and removes the selected ones. Domains added since the page was loaded are
// kept.
func changeDomains(v *request) (string, error) {
	var p api.Project
	if err := v.api.get(projectPath(v), nil, &p); err != nil {
		return "", err
	}
	add, remove := input.List(v.PostForm.Get("add")), v.PostForm["remove"]
	if len(add)+len(remove) == 0 {
		return "", errs.New(errs.Invalid, "no domains were entered").WithHint("enter a domain, or select one to remove")
	}
	domains := slices.DeleteFunc(append([]string{}, p.Domains...), func(d string) bool { return slices.Contains(remove, d) })
	for _, d := range add {
		if d = input.Domain(d); !slices.Contains(domains, d) {
			domains = append(domains, d)
		}
	}
	if err := v.api.send(http.MethodPatch, projectPath(v), nil, api.ProjectUpdate{Domains: &domains}, nil); err != nil {
		return "", err
	}
	return projectURL(v), nil
}
