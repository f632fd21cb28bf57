package dashboard_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestAddTestAndRemoveChannel(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop"})
	if _, page := c.get(t, "/channels"); !strings.Contains(page, "No notification channels") || !strings.Contains(page, "?new=webhook") {
		t.Errorf("without channels it is %s", page)
	}
	if _, page := c.get(t, "/channels?new=webhook"); !strings.Contains(page, `value="whsec_`) {
		t.Errorf("a new webhook's key is not shown: %s", page)
	}
	form := url.Values{"kind": {"email"}, "name": {"ops"}, "where": {"ops@example.org, boss@example.org"}, "events": {"alerts", "failed"}, "once": {"1"}}
	if res, body := c.postForm(t, c.signIn(t), "/channels", form); res.StatusCode != http.StatusSeeOther || res.Header.Get("Location") != "/channels" {
		t.Fatalf("status %d: %s", res.StatusCode, body)
	}
	if o := c.State().Channel("ops"); o == nil || len(o.To) != 2 || len(o.Events) != 2 {
		t.Errorf("it is %+v", o)
	}
	c.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: fsm.NewID(), Severity: fsm.SeverityWarning, Kind: "stuck", Message: "x"}}}, fsm.ChannelReport{Name: "ops", Error: "550 <b>no</b> such user"})
	_, page := c.get(t, "/channels")
	for _, says := range []string{"ops@example.org, boss@example.org", "failing", "550 &lt;b&gt;no", "1 event is queued", "/channels?change=ops", `action="/channels/ops/test"`} {
		if !strings.Contains(page, says) {
			t.Errorf("it does not say %q: %s", says, page)
		}
	}
	if _, page := c.get(t, "/channels?change=ops"); !strings.Contains(page, "Edit ops") || strings.Count(page, " checked") != 2 {
		t.Errorf("the form for a change is %s", page)
	}
	if res, body := c.postForm(t, c.signIn(t), "/channels", url.Values{"kind": {"email"}, "name": {"ops"}, "where": {"ops"}, "events": {"alerts"}}); res.StatusCode != http.StatusBadRequest || !strings.Contains(body, "no e-mail address") {
		t.Errorf("a bad address: status %d: %s", res.StatusCode, body)
	}
	if _, page := c.get(t, "/channels?remove=ops"); !strings.Contains(page, "Remove ops?") || !strings.Contains(page, "discards 1 undelivered event.") {
		t.Errorf("the removal confirmation is %s", page)
	}
	if res, body := c.postForm(t, c.signIn(t), "/channels/ops/remove", url.Values{"once": {"2"}}); res.StatusCode != http.StatusSeeOther || c.State().Channel("ops") != nil {
		t.Errorf("it is not removed: status %d: %s", res.StatusCode, body)
	}
}
