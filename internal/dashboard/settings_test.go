package dashboard_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

func TestSettingsAreChangedAGroupAtATime(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	before := c.State().Cluster().ModifyIndex
	for _, g := range api.SettingGroups {
		path := "/settings/" + g.Name
		_, body := c.get(t, path)
		for _, x := range g.Settings {
			if !strings.Contains(body, `name="`+x.Name+`"`) || !strings.Contains(body, `<label for="`+x.Name+`"`) {
				t.Errorf("%s lacks %s", path, x.Name)
			}
		}
		res, body := c.submit(t, me, path, path, nil) // unchanged values
		wantRedirect(t, g.Name, res, body, path+"?saved")
	}
	if c.State().Cluster().ModifyIndex != before {
		t.Errorf("forms that change nothing have changed the settings: %+v", c.State().Settings())
	}
	res, body := c.submit(t, me, "/settings/deployments", "/settings/deployments", url.Values{"keep": {"7"}, "on_demand": {"off"}})
	wantRedirect(t, "deployments", res, body, "/settings/deployments?saved")
	res, body = c.submit(t, me, "/settings/limits", "/settings/limits", url.Values{"deadlines.building": {"45m"}, "deadlines.health_check": {""}})
	wantRedirect(t, "time limits", res, body, "/settings/limits?saved")
	res, body = c.submit(t, me, "/settings/alerts", "/settings/alerts", url.Values{"alerts.disk_low": {"20"}, "alerts.hold": {""}, "alerts.behind": {""}})
	wantRedirect(t, "alerts", res, body, "/settings/alerts?saved")
	s := c.State().Settings()
	if want := fsm.DefaultAlertRules(); s.Alerts.DiskLow != 20 || s.Alerts.Hold != want.Hold || s.Alerts.Behind != want.Behind {
		t.Errorf("the rules of alerts are %+v", s.Alerts)
	}
	if _, has := s.Deadlines[fsm.PhaseHealthCheck]; s.Keep != 7 || s.OnDemand != "off" || s.Deadlines[fsm.PhaseBuilding] != 45*60_000 || has || c.State().Cluster().ModifyIndex == before {
		t.Errorf("the settings are %+v", s)
	}
}

func TestValidationErrorIsShownAtItsFieldAndKeepsInput(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	for _, row := range []struct{ group, name, typed, says string }{
		{"deployments", "keep", "0", "Use 1 or more"}, {"nodes", "node_lost", "5", "5s, 5m or 5h"}, {"alerts", "alerts.disk_low", "200", "1 to 99"}, {"addresses", "base_domain", hostile, "host name"},
	} {
		res, body := c.submit(t, me, "/settings/"+row.group, "/settings/"+row.group, url.Values{row.name: {row.typed}})
		check(t, row.name, http.StatusBadRequest, res, body)
		_, field, _ := strings.Cut(body, `id="`+row.name+`"`)
		if near := field[:min(len(field), 700)]; !strings.Contains(near, `aria-invalid="true"`) || !strings.Contains(strings.ToLower(near), strings.ToLower(row.says)) {
			t.Errorf("%s=%s: beside the field is\n%s", row.name, row.typed, near)
		}
	}
}

func TestASettingThatDeletesHistoryIsSavedAfterAWarning(t *testing.T) {
	c := newCluster(t)
	me, before := c.signIn(t), c.State().Settings().Keep
	const path = "/settings/deployments"
	accept := ""
	for _, keep := range []string{"3", "2"} { // confirming one warning does not confirm another
		res, body := c.submit(t, me, path, path, url.Values{"keep": {keep}, "accept": {accept}})
		check(t, "keep "+keep, http.StatusConflict, res, body)
		if !strings.Contains(body, "older deployments of all projects are deleted") || c.State().Settings().Keep != before {
			t.Fatalf("keep is %d, and the page is\n%s", c.State().Settings().Keep, body)
		}
		_, accept, _ = strings.Cut(body, `name="accept" value="`)
		accept, _, _ = strings.Cut(accept, `"`)
	}
	res, body := c.submit(t, me, path, path, url.Values{"keep": {"2"}, "accept": {accept}})
	wantRedirect(t, "the confirmation", res, body, path+"?saved")
}

func TestConcurrentSettingChangeIsNotLost(t *testing.T) {
	c := newCluster(t)
	me := c.signIn(t)
	change := func(f func(*fsm.Settings)) {
		s := c.State().Settings()
		f(&s)
		c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: s})
	}
	change(func(s *fsm.Settings) { s.Keep, s.Builds = 9, 3 })
	form := url.Values{"was.keep": {"5"}, "keep": {"12"}, "was.builds": {"16"}, "builds": {"16"}, "was.max_attempts": {"5"}, "max_attempts": {"6"}}
	res, body := c.postForm(t, me, "/settings/deployments", form)
	check(t, "a conflict", http.StatusConflict, res, body)
	if s := c.State().Settings(); s.Keep != 9 || s.Builds != 3 || s.MaxAttempts != 5 {
		t.Errorf("the change was partly applied: %+v", s)
	}
	for _, has := range []string{`name="was.keep" value="9"`, `name="keep" value="12"`, `name="was.max_attempts" value="5"`, `name="max_attempts" value="6"`, "Someone else changed this setting"} {
		if !strings.Contains(body, has) {
			t.Errorf("the form lacks %q:\n%s", has, body)
		}
	}
	form.Set("was.keep", "9") // the value shown when the form was redisplayed
	res, body = c.postForm(t, me, "/settings/deployments", form)
	wantRedirect(t, "sent again", res, body, "/settings/deployments?saved")
	if s := c.State().Settings(); s.Keep != 12 || s.Builds != 3 || s.MaxAttempts != 6 {
		t.Errorf("the settings are %+v", s)
	}
}

func TestCredentialsAreNeverShown(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	res, body := c.submit(t, me, "/settings/credentials", "/settings/credentials", url.Values{"name": {"hub"}, "kind": {"registry"}, "server": {"registry.example.org"}, "username": {hostile}, "secret": {"s3cr3t\r\n"}})
	wantRedirect(t, "a credential", res, body, "/settings/credentials")
	if secret, err := (sealer{}).OpenSecret(t.Context(), "credential/hub", c.State().Credential("hub").Secret); secret != "s3cr3t" {
		t.Errorf("its secret is %q, %v", secret, err)
	}
	res, body = c.get(t, "/settings/credentials")
	check(t, "the list", http.StatusOK, res, body)
	if !strings.Contains(body, "registry.example.org") || strings.Contains(body, "s3cr3t") {
		t.Errorf("the list is\n%s", body)
	}
	res, body = c.submit(t, me, "/settings/credentials", "/settings/credentials", url.Values{"name": {"x"}, "kind": {"registry"}, "server": {"https://x/team"}, "secret": {"s3cr3t"}})
	check(t, "a bad server", http.StatusBadRequest, res, body)
	if strings.Contains(body, "s3cr3t") {
		t.Error("the error contains the secret")
	}
	res, body = c.submit(t, me, "/settings/credentials", "/settings/credentials/remove", url.Values{"name": {"hub"}})
	wantRedirect(t, "removing it", res, body, "/settings/credentials")
	if c.State().Credential("hub") != nil {
		t.Error("it is still there")
	}
}

func TestUpgradePage(t *testing.T) {
	c := newCluster(t)
	res, body := c.get(t, "/settings/upgrade")
	check(t, "the page", http.StatusOK, res, body)
}
