package compose

import (
	"fmt"
	"slices"
	"strings"
)

// checkLinkAlias refuses an alias that linker gives this service, if it also names another service. Docker shows such an alias only to
// the linker, but here every client resolves it, and would reach both services. It only warns if the alias is live, or may be.
func (s *service) checkLinkAlias(linker *service, alias string) {
	links := func(client, target *service) bool {
		return slices.ContainsFunc(client.in.Links, func(link string) bool { return strings.EqualFold(link, target.in.Name+":"+alias) })
	}
	for _, other := range s.services {
		if other == s || links(linker, other) {
			continue
		}
		named := strings.EqualFold(other.in.Name, alias) || strings.EqualFold(other.in.ContainerName, alias)
		if !named && !slices.ContainsFunc(s.services, func(client *service) bool { return links(client, other) }) {
			continue
		}
		if slices.ContainsFunc(s.services, func(client *service) bool {
			return client != s && client != other && client.sharesNetwork(s) && client.sharesNetwork(other)
		}) {
			problem := fmt.Sprintf("the alias %s resolves to both %s and %s, because aliases apply to the whole project", alias, s.in.Name, other.in.Name)
			if s.Existing == nil {
				s.warn(linker.at("links"), "%s. Use another alias: the deployment fails unless this one is already live", problem)
			} else if slices.Contains(s.existing.Aliases, alias) {
				s.warn(linker.at("links"), "%s. Use another alias", problem)
			} else {
				s.fail(linker.at("links"), "use another alias, or connect to "+s.in.Name+" by its name", "%s", problem)
			}
			return
		}
	}
}

func (s *service) sharesNetwork(other *service) bool {
	for name := range s.in.Networks {
		if _, shared := other.in.Networks[name]; shared {
			return true
		}
	}
	return false
}
