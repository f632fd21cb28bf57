package deploy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A push keeps previously set access rules and a manually added domain, and reports the domain that its project file
// removes.
func TestSystemPushChangesOnlyProjectFileSettings(t *testing.T) {
	c := oneNode.Use(t, "web")
	cl, r := c.Client(t), harness.NewRepository(t)
	first := r.Commit(map[string]string{"index.html": "one", "kontiki.yaml": "spa: true\ndomains: [a.example.org, b.example.org]\n"})
	private := api.Spec{Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: []string{"192.0.2.0/24"}}}}
	c.AwaitStatus(t, c.DeploySource(t, "web", api.Deploy{Create: true, Git: &fsm.Git{URL: r.Dir, Ref: "main"}, Spec: private}), fsm.StatusActive)
	if _, err := cl.UpdateProject(t.Context(), "web", api.ProjectUpdate{Domains: &[]string{"a.example.org", "b.example.org", "manual.example.org"}}); err != nil {
		t.Fatal(err)
	}
	hook, err := cl.SetHook(t.Context(), "web", api.HookSet{Git: fsm.Git{URL: r.Dir}, Branches: []string{"main"}})
	if err != nil {
		t.Fatal(err)
	}
	pushed := r.Commit(map[string]string{"index.html": "two", "kontiki.yaml": "domains: [a.example.org]\n"})
	_, answer := harness.DeliverWebhook(t, c.Nodes[0], "web", hook.Secret, fmt.Sprintf(`{"ref":"refs/heads/main","before":%q,"after":%q}`, first, pushed))
	d, err := cl.Deployment(t.Context(), answer.Deployment)
	if err != nil {
		t.Fatal(err)
	}
	if d = c.AwaitStatus(t, d, fsm.StatusActive); d.Spec.Edge.SPA {
		t.Error("a key that was removed from the project file is still set")
	}
	if status, _, err := harness.Fetch(harness.NoKeepAlive, c.Nodes[0], "manual.example.org"); err != nil || status != http.StatusForbidden {
		t.Errorf("a request from outside the allowed network: status %d, %v", status, err)
	}
	if p, err := cl.Project(t.Context(), "web"); err != nil || !slices.Equal(p.Domains, []string{"a.example.org", "manual.example.org"}) {
		t.Errorf("the domains are %v, %v", p.Domains, err)
	}
	logs, err := cl.Logs(t.Context(), d.ID)
	if err != nil || !slices.ContainsFunc(logs.Lines, func(l api.LogLine) bool { return strings.Contains(l.Line, "warning: remove domain b.example.org") }) {
		t.Errorf("the log has no warning: %+v, %v", logs.Lines, err)
	}
}
