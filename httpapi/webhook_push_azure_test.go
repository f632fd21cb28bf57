package httpapi_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// azureBody is what a service hook of Azure DevOps sends for the event "Code pushed"; updates are pairs of ref and commit.
func azureBody(id, subscription string, updates ...string) string {
	var refs []string
	for i := 0; i < len(updates); i += 2 {
		refs = append(refs, fmt.Sprintf(`{"name":%q,"oldObjectId":"%040d","newObjectId":%q}`, updates[i], 1, updates[i+1]))
	}
	return fmt.Sprintf(`{"subscriptionId":%q,"notificationId":3,"id":%q,"eventType":"git.push","publisherId":"tfs",
		"message":{"text":"somebody pushed updates to app:main"},"resource":{"commits":[],"refUpdates":[%s],
		"repository":{"id":"278d5cd2","name":"app","project":{"name":"Shop","state":"wellFormed"},"defaultBranch":"refs/heads/main",
		"remoteUrl":"https://dev.azure.com/contoso/Shop/_git/app"},"pushId":14},"resourceVersion":"1.0"}`, subscription, id, strings.Join(refs, ","))
}

func basic(password string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("hook:"+password))}
}

func TestPushesOfAzureDevOpsDeploy(t *testing.T) {
	g := hooked(t, 2)
	body := azureBody("03c1", "5c0f", "refs/heads/feature", commitB, "refs/heads/release/1.2", commitA)
	status, made, e := g.deliver(t, 0, "app", body, basic(hookSecret)...)
	if status != http.StatusAccepted || made.Deployment == "" {
		t.Fatalf("%d %+v %+v", status, made, e)
	}
	d := g.replicas[0].State().Deployment(made.Deployment)
	if d == nil || d.Source.Git == nil || d.Source.Git.Ref != commitA || d.Source.Label != "release/1.2" {
		t.Errorf("deployment %+v", d)
	}
	if _, again, _ := g.deliver(t, 1, "app", body, basic(hookSecret)...); again.Deployment != made.Deployment {
		t.Errorf("the same delivery through another node: %+v", again)
	}
	for says, body := range map[string]string{
		"deleted":      azureBody("03c2", "5c0f", "refs/heads/main", strings.Repeat("0", 40)),
		"not match":    azureBody("03c3", "5c0f", "refs/heads/feature", commitB),
		"not a branch": azureBody("03c4", "5c0f", "refs/tags/v1", commitB),
		"is test":      azureBody("03c5", "00000000-0000-0000-0000-000000000000", "refs/heads/main", commitB),
		"workitem":     `{"id":"03c6","eventType":"workitem.created","resource":{"id":5}}`,
		"the event ":   `{}`,
	} {
		if status, answer, e := g.deliver(t, 0, "app", body, basic(hookSecret)...); status != http.StatusOK || !strings.Contains(answer.Ignored, says) {
			t.Errorf("%d %+v %+v, want %q", status, answer, e, says)
		}
	}
	for _, headers := range [][]string{basic("wrong"), basic(""), {"Authorization", "Bearer " + hookSecret}, {"Authorization", "Basic ???"}} {
		if status, _, e := g.deliver(t, 0, "app", body, headers...); status != http.StatusUnauthorized || e.Code != errs.Unauthorized {
			t.Errorf("%v: %d %+v", headers, status, e)
		}
	}
	if n := len(deploymentsOf(g, "app")); n != 1 {
		t.Errorf("%d deployments", n)
	}
	g.clear(t, hookSecret)
}

// Without patterns, the repository's default branch is deployed. Azure DevOps sends it as a full ref name.
func TestAzureDevOpsDefaultBranch(t *testing.T) {
	g := hooked(t, 1)
	if _, err := g.client(t, adminSecret, 0).SetHook(t.Context(), "app", api.HookSet{Git: fsm.Git{URL: "https://dev.azure.com/contoso/Shop/_git/app"}, Secret: hookSecret}); err != nil {
		t.Fatal(err)
	}
	if status, made, e := g.deliver(t, 0, "app", azureBody("03c1", "5c0f", "refs/heads/main", commitA), basic(hookSecret)...); status != http.StatusAccepted || made.Deployment == "" {
		t.Errorf("%d %+v %+v", status, made, e)
	}
}
