package dashboard

import (
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/input"
)

// changeDomains adds the entered domains and removes the selected ones. Domains added since the page was loaded are
// kept.
func changeDomains(v *request) (string, error) {
	p, err := v.api.Project(v.Context(), v.project())
	if err != nil {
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
	if _, err := v.api.UpdateProject(v.Context(), v.project(), api.ProjectUpdate{Domains: &domains}); err != nil {
		return "", err
	}
	if len(domains) > 0 {
		return projectURL(v) + "/domains", nil
	}
	return projectURL(v), nil
}

// domainsPage shows the DNS records of a project's custom domains. The lookups can be slow, so the project page omits them.
type domainsPage struct {
	Project string
	Domains []domainRow
}

type domainRow struct {
	api.DNSCheck
	Host                 hostRow
	State, Label, Advice string
}

// Alias reports whether the record to create is a CNAME.
func (d domainRow) Alias() bool { return len(d.Records) == 1 && d.Records[0].Type == "CNAME" }

func projectDomains(v *request) (view, error) {
	checks, err := v.api.CheckDNS(v.Context(), v.project())
	if err != nil {
		return view{}, err
	}
	certificates, err := v.certificates()
	if err != nil {
		return view{}, err
	}
	p, refresh := domainsPage{Project: v.project()}, time.Minute
	for _, check := range checks {
		row := domainRow{DNSCheck: check, Host: v.host(check.Domain, certificates[check.Domain])}
		row.State, row.Label, row.Advice = describeDNS(check)
		if p.Domains = append(p.Domains, row); check.Status != api.DNSValid {
			refresh = 5 * time.Second
		}
	}
	return view{name: "domains", title: "Domains of " + p.Project, data: p, events: projectEvents(p.Project), refresh: refresh}, nil
}

// describeDNS returns the CSS class and the label of a check's status, and what to do about it.
func describeDNS(c api.DNSCheck) (state, label, advice string) {
	found, records := strings.Join(c.Found, ", "), "this record"
	if len(c.Records) > 1 {
		records = "these records"
	}
	switch c.Status {
	case api.DNSValid:
		return "valid", "DNS configured", "The domain resolves to " + found + "."
	case api.DNSMissing:
		return "pending", "Waiting for DNS", "No record was found. Create " + records + " at your DNS provider:"
	case api.DNSMismatch:
		return "warning", "Points elsewhere", "The domain resolves to " + found + ". Unless that is your proxy or CDN, replace its records with " + records + ":"
	case api.DNSPartial:
		return "warning", "Conflicting records", "The domain resolves to " + found + ", but only some of these addresses belong to the cluster. Keep only " + records + ":"
	}
	return "unknown", "DNS lookup failed", "The DNS server did not respond. The domain requires " + records + ":"
}
