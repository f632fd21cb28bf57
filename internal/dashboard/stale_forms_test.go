package dashboard_test

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// shownValue returns the value of a hidden field of a page.
func (c *cluster) shownValue(t *testing.T, page, name string) url.Values {
	t.Helper()
	_, body := c.get(t, page)
	m := regexp.MustCompile(`name="` + name + `" value="([^"]+)"`).FindStringSubmatch(body)
	if m == nil {
		t.Fatalf("%s has no field %s:\n%s", page, name, body)
	}
	return url.Values{name: {m[1]}}
}

func TestANodeIsNotRemovedWithAVolumeThatThePlanLacked(t *testing.T) {
	c := newServicesCluster(t)
	const page, action = "/nodes/n1?remove=plan", "/nodes/n1/remove"
	outdated := c.shownValue(t, page, "plan_digest")
	outdated.Set("sure", "yes")
	c.deployDatabase(t, "db")
	res, body := c.submit(t, c.signIn(t), page, action, outdated)
	check(t, "an outdated plan", http.StatusConflict, res, body)
	res, body = c.submit(t, c.signIn(t), page, action, url.Values{"sure": {"yes"}})
	wantRedirect(t, "the current plan", res, body, "/nodes")
}

func TestOnlyTheSnapshotThatWasShownIsRestored(t *testing.T) {
	c := newServicesCluster(t)
	const page, action = "/projects/db/volumes?restore=1", "/projects/db/snapshots/1/restore"
	c.deployDatabase(t, "db")
	c.Must(t, fsm.SnapshotCreate{Project: "db"})
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	res, body := c.submit(t, c.signIn(t), page, action, url.Values{"confirm": {"db"}, "root": {"sha256:" + strings.Repeat("b", 64)}})
	check(t, "the snapshot of a deleted project", http.StatusConflict, res, body)
}

func TestAnEditedComposeFileReplacesNothingNewer(t *testing.T) {
	c := newServicesCluster(t)
	submit := func(base string) (*http.Response, string) {
		return c.post(t, fsmtest.Secret, "/deploy", formField{name: "project", value: "shop"}, formField{name: "from", value: "compose"}, formField{name: "base", value: base},
			formField{name: "content", value: "services: {web: {image: 'nginx:${TAG}', ports: ['80:80']}}"}, formField{name: "var.TAG", value: "1"})
	}
	tag := fsm.Sealed{Key: "key-1", Box: []byte("set by a colleague")}
	c.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"TAG": tag}})
	res, body := submit("")
	first := c.created(t, res, body)
	if !slices.Equal(c.State().Project("shop").Env["TAG"].Box, tag.Box) {
		t.Error("the form has overwritten a variable")
	}
	res, body = submit("shop sha256:earlier")
	check(t, "an edit of an earlier file", http.StatusConflict, res, body)
	for _, base := range []string{"other sha256:earlier", "shop " + first.Source.Digest} {
		res, body = submit(base)
		c.created(t, res, body)
	}
}

func TestNothingIsDeployedOverADeploymentThatThePlanLacked(t *testing.T) {
	c := newServicesCluster(t)
	c.image(t, "staging")
	c.image(t, "shop")
	c.image(t, "shop")
	res, body := c.submit(t, c.signIn(t), "/projects/staging/promote?to=shop", "/projects/staging/promote", url.Values{"replaces": {"1"}})
	check(t, "a promotion", http.StatusConflict, res, body)
	submit := func(replaces string) (*http.Response, string) {
		return c.post(t, fsmtest.Secret, "/deploy", formField{name: "project", value: "shop"}, formField{name: "from", value: "compose"},
			formField{name: "replaces", value: replaces}, formField{name: "content", value: "services: {web: {image: nginx, ports: ['80:80']}}"})
	}
	res, body = submit("1")
	check(t, "a deployment", http.StatusConflict, res, body)
	res, body = submit("2")
	c.created(t, res, body)
}

func TestAResetDoesNotRemoveAccessRulesThatThePlanLacked(t *testing.T) {
	c := newServicesCluster(t)
	c.image(t, "shop")
	spec := fsm.DefaultSpec()
	spec.Edge.Access.Networks = []string{"10.0.0.0/8"}
	c.Must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "nginx"}}})
	submit := func(number string) (*http.Response, string) {
		return c.post(t, fsmtest.Secret, "/deploy", formField{name: "project", value: "shop"}, formField{name: "from", value: "image"}, formField{name: "image", value: "nginx"},
			formField{name: "reset", value: "1"}, formField{name: "replaces", value: "1"}, formField{name: "number", value: number})
	}
	res, body := submit("2")
	check(t, "an earlier plan", http.StatusConflict, res, body)
	res, body = submit("3")
	c.created(t, res, body)
}

func TestAPromotionDoesNotRemoveAccessRulesThatAQueuedFileAdds(t *testing.T) {
	for setter, status := range map[fsm.Setter]int{fsm.SetByFile: http.StatusConflict, fsm.SetByRequest: http.StatusSeeOther} {
		c := newServicesCluster(t)
		c.image(t, "staging")
		c.image(t, "shop")
		const page = "/projects/staging/promote?to=shop"
		shown, spec := c.shownValue(t, page, "number"), fsm.DefaultSpec()
		spec.Edge.Access.Networks = []string{"10.0.0.0/8"}
		c.Must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Spec: spec, SetBy: fsm.SetBy{"access.networks": setter},
			Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "nginx"}}})
		if res, body := c.submit(t, c.signIn(t), page, "/projects/staging/promote", url.Values{"number": shown["number"]}); res.StatusCode != status {
			t.Errorf("with rules from the %s, the status is %d:\n%s", setter, res.StatusCode, body)
		}
	}
}

func TestAnOldWebhookFormRevertsNothing(t *testing.T) {
	c := newServicesCluster(t)
	c.addHook(t, fsm.Hook{Git: fsm.Git{URL: repository}, Branches: []string{"main", "release/*"}})
	const page, action = "/projects/shop", "/projects/shop/hook"
	old := c.shownValue(t, page, "was")
	for range 2 { // the same form again
		res, body := c.submit(t, c.signIn(t), page, action, url.Values{"was": old["was"], "branches": {"main"}})
		check(t, "the change", http.StatusOK, res, body)
	}
	res, body := c.submit(t, c.signIn(t), page, action, url.Values{"was": old["was"], "branches": {"main, release/*"}})
	check(t, "the old form", http.StatusConflict, res, body)
}

func TestAnOldChannelFormRevertsNothing(t *testing.T) {
	c := newServicesCluster(t)
	c.Must(t, fsm.ProjectCreate{Name: "shop"})
	form := url.Values{"kind": {"email"}, "name": {"ops"}, "project": {"shop"}, "where": {"a@example.org, b@example.org"}, "events": {"alerts"}}
	res, body := c.postForm(t, c.signIn(t), "/channels", form)
	wantRedirect(t, "a new channel", res, body, "/channels")
	form.Del("project")
	form["was"] = c.shownValue(t, "/channels?change=ops", "was")["was"]
	res, body = c.submit(t, c.signIn(t), "/channels?change=ops", "/channels", url.Values{"where": {"a@example.org"}, "events": {"alerts"}})
	wantRedirect(t, "a change", res, body, "/channels")
	res, body = c.postForm(t, c.signIn(t), "/channels", form)
	check(t, "after the change", http.StatusConflict, res, body)
	c.Must(t, fsm.ChannelDelete{Name: "ops"})
	res, body = c.postForm(t, c.signIn(t), "/channels", form)
	check(t, "after the removal", http.StatusNotFound, res, body)
}

func TestGeneratingAKeyRestoresNoRevokedOne(t *testing.T) {
	const page = "/settings/backups"
	c := newCluster(t)
	c.useNewestLevel(t)
	res, body := c.submit(t, c.signIn(t), page, page, url.Values{"generate": {"key"}, "backup_recipients": {"age1revoked"}, "was.backup_recipients": {"age1revoked"},
		"backup_every": {"24h"}, "was.backup_every": {"12h"}})
	check(t, "a new key", http.StatusOK, res, body)
	if strings.Contains(body, "age1revoked") || !strings.Contains(body, `name="was.backup_every" value="12h"`) {
		t.Errorf("the form has the revoked key, or would overwrite the schedule:\n%s", body)
	}
}
