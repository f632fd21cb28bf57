package dashboard_test

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"

	"kontiki/fsm"
)

// A user with a role for one project sees links only to pages that the role allows.
func TestLinksLeadOnlyToPermittedPages(t *testing.T) {
	c := newCluster(t)
	c.activate(t, c.deploy(t, "shop", ""))
	hash := sha256.Sum256([]byte("one"))
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest},
		fsm.TokenCreate{Token: fsm.Token{ID: "t2", Name: "one", Hash: hash[:], Role: fsm.TokenLimited, Grants: []fsm.Grant{{Role: fsm.Deployer, Projects: []string{"shop"}}}}})
	for path, links := range map[string][2][]string{ // expected and unexpected links
		"/":         {{"/deploy", "/projects/shop", "/new"}, {"/nodes"}},
		"/settings": {{"/certificates"}, {"/nodes", "/channels", "/settings/credentials", "/settings/upgrade"}},
		"/people":   {{"/settings"}, {"/audit"}},
	} {
		res, body := c.getAs(t, "one", path)
		check(t, path, http.StatusOK, res, body)
		for i, hrefs := range links {
			for _, href := range hrefs {
				if leads := strings.Contains(body, `href="`+href+`"`); leads != (i == 0) {
					t.Errorf("%s links to %s: %t", path, href, leads)
				}
			}
		}
	}
}
