package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/certs/certfile"
)

// expiringWithin is how long before expiry a certificate is shown as expiring. Automatic certificates are renewed much
// earlier.
const expiringWithin = 14 * 24 * time.Hour

// allCertificates returns the certificate status of every host.
func (v *request) allCertificates() ([]api.Certificate, error) {
	return v.server.certificates.get(v, func(a *apiClient, ctx context.Context) ([]api.Certificate, error) {
		return all(ctx, a.Certificates)
	})
}

// certificates returns the certificate status by host name.
func (v *request) certificates() (map[string]api.Certificate, error) {
	found, err := v.allCertificates()
	if err != nil {
		return nil, err
	}
	out := make(map[string]api.Certificate, len(found))
	for _, c := range found {
		out[c.Host] = c
	}
	return out, nil
}

// hosts returns a project's hosts, its custom domains first. The first one always has a URL.
func (v *request) hosts(p fsm.Project, certificates map[string]api.Certificate) []hostRow {
	own := p.Name + "." + v.layout.settings.BaseDomain
	names := append(slices.DeleteFunc(slices.Clone(p.Domains), fsm.IsWildcard), own)
	names = append(names, slices.DeleteFunc(slices.Clone(p.Domains), func(name string) bool { return !fsm.IsWildcard(name) })...)
	out := make([]hostRow, len(names))
	for i, name := range names {
		c, known := certificates[name]
		if wildcard, ok := certificates["*."+v.layout.settings.BaseDomain]; !known && ok && name == own {
			c = wildcard
		}
		out[i] = v.host(name, c)
	}
	return out
}

func (v *request) host(name string, c api.Certificate) hostRow {
	row := hostRow{Name: name, Certificate: c}
	if !fsm.IsWildcard(name) {
		row.URL = siteURL(name, &c, v.layout.settings, v.layout.health.Nodes)
	}
	row.State, row.Text = certificateState(c, v.now)
	return row
}

// certificateState returns the CSS class and the label for a certificate's state.
func certificateState(c api.Certificate, now time.Time) (state, text string) {
	left := c.NotAfter.Std().Sub(now)
	switch {
	case c.From == "":
		return "unknown", "unknown"
	case c.From == api.CertificateNone && c.Order.Node != "":
		return "issuing", "issuing on " + c.Order.Node
	case c.From == api.CertificateNone && c.Order.Message != "":
		return "failed", "no certificate"
	case c.From == api.CertificateNone:
		return "none", "no certificate"
	case left < 0:
		return "failed", "expired " + c.NotAfter.Std().Format("2 Jan 2006")
	case left < expiringWithin:
		return "expiring", "expires " + c.NotAfter.Std().Format("2 Jan 2006")
	}
	return "valid", "valid until " + c.NotAfter.Std().Format("2 Jan 2006")
}

// certificateList is the certificates page.
type certificateList struct {
	Rows          []hostRow
	Search        string
	Total         int
	Pager         pager
	Custom        []string    // names of custom certificates
	CommonProblem hostRow     // a row with the most common reason for a missing certificate; see extractCommonReason
	Alerts        []api.Alert // nodes whose HTTP or HTTPS port is in use by another process
	Warning       string      // warning about the certificate that was just uploaded
}

// extractCommonReason finds the most common reason for a missing certificate, clears it from the rows and returns one
// row that has it. The page then shows that reason only once.
func extractCommonReason(rows []hostRow) hostRow {
	n, most := map[string]int{}, hostRow{}
	for _, r := range rows {
		if n[r.Reason]++; r.Reason != "" && n[r.Reason] > max(1, n[most.Reason]) {
			most = r
		}
	}
	if most.Reason == "" {
		return most
	}
	for i := range rows {
		if rows[i].Reason == most.Reason {
			rows[i].Reason, rows[i].Hint = "", ""
		}
	}
	return most
}

func certificates(v *request) (view, error) { return certificatesPage(v, "") }

func certificatesPage(v *request, warning string) (view, error) {
	found, err := v.allCertificates()
	if err != nil {
		return view{}, err
	}
	list := certificateList{Search: strings.TrimSpace(v.URL.Query().Get("q")), Total: len(found), Warning: warning}
	for _, c := range found {
		if c.From == api.CertificateOwn && !slices.Contains(list.Custom, c.Name) {
			list.Custom = append(list.Custom, c.Name)
		}
	}
	found = slices.DeleteFunc(slices.Clone(found), func(c api.Certificate) bool {
		return !strings.Contains(strings.ToLower(c.Host+"\n"+c.Project+"\n"+c.Issuer), strings.ToLower(list.Search))
	})
	some, p := paged(found, v.URL)
	list.Pager = p
	for _, c := range some {
		list.Rows = append(list.Rows, v.host(c.Host, c))
	}
	list.CommonProblem = extractCommonReason(list.Rows)
	for _, a := range v.layout.health.Alerts {
		if a.Kind == "port_taken" {
			list.Alerts = append(list.Alerts, a)
		}
	}
	return view{name: "certificates", title: "Certificates", data: list}, nil
}

// storeCertificate stores a custom certificate. The key is passed to the API and not retained.
func storeCertificate(v *request) (string, error) {
	name := strings.TrimSpace(v.PostForm.Get("name"))
	if name == "" {
		return "", errs.New(errs.Invalid, "a host is required").WithField("name").WithHint("enter the host that the certificate is for, such as shop.example.org")
	}
	file := func(field string) string { // a selected file takes precedence over pasted text
		return certfile.Encode([]byte(cmp.Or(v.PostForm.Get(field+"_file"), v.PostForm.Get(field))))
	}
	in := api.CertificateSet{Chain: file("chain"), Key: file("key"), Password: v.PostForm.Get("password")}
	stored, err := v.api.SetCertificate(v.Context(), name, in)
	if err != nil || stored.Warning == "" {
		return "/certificates", err
	}
	if _, err := v.loadLayout(); err != nil {
		return "", err
	}
	page, err := certificatesPage(v, stored.Warning)
	if err == nil {
		v.result = &page
	}
	return "", err
}

func removeCertificate(v *request) (string, error) {
	name := v.PostForm.Get("name")
	if name == "" {
		return "", errs.New(errs.Invalid, "no certificate is selected").WithField("name").WithHint("select a certificate")
	}
	return "/certificates", v.api.RemoveCertificate(v.Context(), name)
}
