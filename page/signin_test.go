package page_test

import (
	"net/http"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAnExistingClaimDoesNotBlockSignInAtANode(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ProjectCreate{Name: "shop", Domains: []string{"10.0.0.1", "127.0.0.1", "node2.example.org"}},
		fsm.NodeUpdate{ID: "n2", APIAddr: "node2.example.org:7400"})
	for _, host := range []string{"10.0.0.1:7400", "127.0.0.1:7400", "NODE2.example.org.:7400"} {
		if res, body := c.send(t, fsmtest.Secret, "/", "Host", host); res.StatusCode != http.StatusSeeOther {
			t.Errorf("signing in at %s: status %d\n%s", host, res.StatusCode, body)
		}
	}
}
