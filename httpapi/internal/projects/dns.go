package projects

import (
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// GetDNSChecks checks the DNS records of the project's custom domains. Only callers with a cluster role may see node
// addresses. If no public addresses are configured, other callers are therefore told to create a CNAME record that
// points to the project's hostname.
func (s *Handlers) GetDNSChecks(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	if s.CheckDNS == nil {
		return rest.NotConfigured("DNS checks")
	}
	out := api.DNSChecks{Items: s.CheckDNS(c.Request.Context(), state, p.Domains)}
	if settings := state.Settings(); len(settings.PublicAddresses) == 0 && !c.CanView("") {
		for i := range out.Items {
			check := &out.Items[i]
			check.Records, check.Private = []api.DNSRecord{{Type: "CNAME", Name: check.Domain, Value: p.Name + "." + settings.BaseDomain}}, false
		}
	}
	return c.Reply(http.StatusOK, out)
}
