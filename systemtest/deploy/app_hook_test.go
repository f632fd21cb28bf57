package deploy

import (
	"fmt"
	"net/http"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A webhook deploys the pushed commit, using the project file environment configured for the webhook. An event
// delivered twice, through different nodes, creates one deployment.
func TestPushIsDeployed(t *testing.T) {
	c := threeNodes.Use(t, "blog")
	r := harness.NewRepository(t)
	project := "build:\n  output: public\nenvironments:\n  production:\n    build:\n      output: live\n"
	first := r.Commit(map[string]string{"public/index.html": "site one", "live/index.html": "live one", "kontiki.yaml": project})
	c.AwaitStatus(t, c.DeploySource(t, "blog", api.Deploy{Create: true, Git: &fsm.Git{URL: r.Dir, Ref: "main"}}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("blog"), "/", "site one")
	hook, err := c.Client(t).SetHook(t.Context(), "blog", api.HookSet{Git: fsm.Git{URL: r.Dir}, Branches: []string{"main"}, Environment: "production"})
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitEqual(t) // a node that is far behind does not know the secret yet
	pushed := r.Commit(map[string]string{"live/index.html": "live two"})
	r.Commit(map[string]string{"live/index.html": "live three"}) // without an event
	body := fmt.Sprintf(`{"ref":"refs/heads/main","before":%q,"after":%q,"repository":{"default_branch":"main"}}`, first, pushed)
	if status, _ := harness.DeliverWebhook(t, c.Nodes[1], "blog", "not the secret of it", body); status != http.StatusUnauthorized {
		t.Errorf("with another secret: %d", status)
	}
	status, answer := harness.DeliverWebhook(t, c.Nodes[1], "blog", hook.Secret, body)
	if status != http.StatusAccepted {
		t.Fatalf("answered %d %+v", status, answer)
	}
	d, err := c.Client(t, c.Nodes[1]).Deployment(t.Context(), answer.Deployment)
	if err != nil {
		t.Fatal(err)
	}
	d = c.AwaitStatus(t, d, fsm.StatusActive)
	if d.Source.Git.Commit != pushed || d.Environment != "production" {
		t.Errorf("commit %s, environment %q", d.Source.Git.Commit, d.Environment)
	}
	c.AwaitServing(t, harness.Host("blog"), "/", "live two")
	if _, again := harness.DeliverWebhook(t, c.Nodes[2], "blog", hook.Secret, body); again != answer {
		t.Errorf("told of again: %+v", again)
	}
}
