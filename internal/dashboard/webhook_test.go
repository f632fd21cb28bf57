package dashboard_test

import (
	"net/http"
	"net/url"
	"slices"
	"testing"

	"kontiki/fsm"
)

const repository = "https://git.example.org/shop.git"

// addHook creates the project shop with a webhook.
func (c *cluster) addHook(t *testing.T, hook fsm.Hook) {
	t.Helper()
	hook.Secret = fsm.Sealed{Key: "k1", Box: []byte("sealed")}
	c.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.ProjectHook{Project: "shop", Hook: &hook})
}

func TestWebhookFormKeepsOtherSettings(t *testing.T) {
	c := newServicesCluster(t)
	git := fsm.Git{URL: repository, Ref: "production", Submodules: true, LFS: true}
	c.addHook(t, fsm.Hook{Git: git, Environment: "staging"})
	me := c.signIn(t)
	wantText(t, "the form", c.text(t, me, "/projects/shop"), "Save and regenerate secret", "Leave empty for production.")

	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/hook", url.Values{"environment": {"live"}})
	check(t, "the form", http.StatusOK, res, body)
	if hook := c.State().Project("shop").Hook; hook.Git != git || hook.Environment != "live" {
		t.Errorf("the webhook is %+v", hook)
	}
	res, body = c.postForm(t, me, "/projects/shop/hook", url.Values{"branches": {"main"}})
	check(t, "one field", http.StatusOK, res, body)
	if hook := c.State().Project("shop").Hook; hook.Git != git || hook.Environment != "live" || !slices.Equal(hook.Branches, []string{"main"}) {
		t.Errorf("the webhook is %+v", hook)
	}
}

func TestANewWebhookKeepsTheLiveEnvironment(t *testing.T) {
	c := newServicesCluster(t)
	id := fsm.NewID()
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Environment: "staging", Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 7, Format: "tar.gz"}})
	c.activate(t, id)
	me := c.signIn(t)
	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/hook", url.Values{"url": {repository}, "environment": {""}})
	check(t, "no environment", http.StatusConflict, res, body)
	res, body = c.submit(t, me, "/projects/shop", "/projects/shop/hook", url.Values{"url": {repository}})
	check(t, "the form as it is shown", http.StatusOK, res, body)
	if hook := c.State().Project("shop").Hook; hook.Environment != "staging" {
		t.Errorf("the webhook is %+v", hook)
	}
}
