package dashboard_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestAddNode(t *testing.T) {
	c := newClusterWithKeys(t)
	c.wantPage(t, "/join", `value="n3"`, "Create join token")
	c.wantPage(t, "/join?node=n2", "already exists", "Create join token")
	c.wantPage(t, "/join?node=n3&address=a%3Breboot", "Invalid address", "Create join token")
	page := fmt.Sprintf("/join?node=n3&address=10.0.0.3&since=%d", c.Applied())
	c.wantPage(t, page, "Waiting for n3", "n3 has joined")
	before := len(slices.Collect(c.State().JoinTokens()))
	res, body := c.submit(t, c.signIn(t), page, "/join", nil)
	check(t, "the commands", http.StatusOK, res, body)
	tokens := slices.Collect(c.State().JoinTokens())
	if len(tokens) != before+1 || !strings.Contains(body, "echo join-") || !strings.Contains(body, "sudo kontiki join --node n3 --advertise 10.0.0.3 --token-file - https://") {
		t.Fatalf("%d join tokens, and the page is\n%s", len(tokens), body)
	}
	res, body = c.postForm(t, c.as(t, fsm.Grant{Role: fsm.Operator}), "/join", url.Values{"node": {"n3"}})
	check(t, "as an operator", http.StatusForbidden, res, body)
}

func TestDeployOnlyToken(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	res, body := c.postForm(t, c.signIn(t), "/tokens", url.Values{"name": {"ci"}, "scope": {"deploy"}, "deploys": {"shop, docs"}, "role": {"admin"}})
	check(t, "a new token", http.StatusOK, res, body)
	for token := range c.State().Tokens() {
		if token.Name == "ci" && fmt.Sprint(token.Grants, token.Actions) == "[{deployer [docs shop]}] [deploy]" {
			return
		}
	}
	t.Errorf("no token is limited to deploying: %+v", slices.Collect(c.State().Tokens()))
}
