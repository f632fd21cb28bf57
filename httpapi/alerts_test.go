package httpapi_test

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func note(kind, object, project string) fsm.AlertNote {
	return fsm.AlertNote{ID: fsm.NewID(), Severity: fsm.SeverityWarning, Kind: kind, Object: object, Project: project, Message: kind + " of " + object, Hint: "look there"}
}

func TestAlertsAreListed(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 1)
	_, err := c.Alerts(t.Context(), client.AlertFilter{})
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6})
	if got, err := c.Alerts(t.Context(), client.AlertFilter{}); err != nil || got.Items == nil || len(got.Items)+len(got.Silences) > 0 {
		t.Errorf("%+v, %v", got, err)
	}
	over := note("disk_low", "n1", "")
	g.must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{over}}, fsm.AlertsNote{Alerts: []fsm.AlertNote{note("restart_loop", "shop", "shop")}},
		fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: over.ID, Over: true}, note("disk_low", "n2", "")}})
	for name, tt := range map[string]struct {
		filter client.AlertFilter
		want   string
	}{
		"all": {client.AlertFilter{}, "disk_low n2,restart_loop shop,disk_low n1"}, "open": {client.AlertFilter{State: api.AlertOpen}, "disk_low n2,restart_loop shop"},
		"over": {client.AlertFilter{State: api.AlertOver}, "disk_low n1"}, "of a project": {client.AlertFilter{Project: "shop"}, "restart_loop shop"},
		"of a kind": {client.AlertFilter{Kind: "disk_low"}, "disk_low n2,disk_low n1"}, "since": {client.AlertFilter{Since: "1h"}, "disk_low n2,restart_loop shop,disk_low n1"},
		"since just now": {client.AlertFilter{Since: "2099-01-02T15:04:05Z"}, "disk_low n2,restart_loop shop"},
	} {
		var got []string
		filter := tt.filter
		for a, err := range client.All(func(l client.List) (api.Page[api.AlertItem], error) { // one at a time
			l.Limit = 1
			filter.List = l
			part, err := c.Alerts(t.Context(), filter)
			return part.Page, err
		}) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, a.Kind+" "+a.Object)
		}
		if strings.Join(got, ",") != tt.want {
			t.Errorf("%s: %v, want %s", name, got, tt.want)
		}
	}
	for _, f := range []client.AlertFilter{{State: "new"}, {Kind: "disk"}, {Since: "soon"}} {
		_, err := c.Alerts(t.Context(), f)
		wantCode(t, err, errs.Invalid)
	}
}

func TestAlertsAreSilencedForAWhile(t *testing.T) {
	g := monitored(t, twoNodesReport())
	c := g.client(t, adminSecret, 1)
	set := api.SilenceSet{Kind: "disk_low", Object: "n2", For: 3_600_000, Reason: "the new disk comes"}
	_, err := c.Silence(t.Context(), set)
	wantCode(t, err, errs.UpgradePending)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.AlertsNote{Alerts: []fsm.AlertNote{note("disk_low", "n2", "")}})
	made, err := c.Silence(t.Context(), set)
	if left := made.Until - fsm.Now(); err != nil || made.By != "admin" || left < 3_500_000 || left > 3_600_000 {
		t.Fatalf("%+v, %v", made, err)
	}
	if got, err := c.Alerts(t.Context(), client.AlertFilter{}); err != nil || got.Items[0].Silence == nil || len(got.Silences) != 1 || got.Silences[0].Reason != set.Reason {
		t.Errorf("%+v, %v", got, err)
	}
	for field, change := range map[string]func(*api.SilenceSet){"kind": func(s *api.SilenceSet) { s.Kind = "disk_lo" }, "for": func(s *api.SilenceSet) { s.For = 0 }, "reason": func(s *api.SilenceSet) { s.Reason = "" }} {
		bad := set
		change(&bad)
		if _, err := c.Silence(t.Context(), bad); errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != field || errs.From(err).Hint == "" {
			t.Errorf("%s: %v", field, err)
		}
	}
	if err := c.EndSilence(t.Context(), "disk_low", "n2"); err != nil {
		t.Error(err)
	}
	wantCode(t, c.EndSilence(t.Context(), "disk_low", "n2"), errs.NotFound)
}

// Health reports when an alert started and until when it is silenced.
func TestHealthReportsWhenAProblemBegan(t *testing.T) {
	l := twoNodesReport()
	low := l.status.Nodes["n2"]
	low.Disk.Free = 5 << 30
	l.status.Nodes["n2"] = low
	g := monitored(t, l)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.AlertsNote{Alerts: []fsm.AlertNote{note("disk_low", "n2", "")}}, fsm.AlertSilence{Alert: "disk_low", Until: fsm.Now() + 3_600_000, Reason: "a new disk"})
	got, err := g.client(t, adminSecret, 0).MonitoringHealth(t.Context())
	if err != nil || len(got.Alerts) != 1 || got.Alerts[0].BeganAt == 0 || got.Alerts[0].Silenced == 0 || got.Status != api.HealthDegraded {
		t.Errorf("%+v, %v", got, err)
	}
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_alerts{kind="disk_low",severity="warning"}`: 1, `kontiki_alerts_silenced{kind="disk_low",severity="warning"}`: 1})
}

// A caller with a role for one project sees its alerts, and can silence them with a sufficient role.
func TestAlertsOfOneProject(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop"}, fsm.ProjectCreate{Name: "docs"})
	for _, role := range []fsm.UserRole{fsm.Viewer, fsm.Operator} {
		hash := sha256.Sum256([]byte("secret-of-a-" + role))
		g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: "of-" + string(role), Name: "a-" + string(role), Role: fsm.TokenLimited, Hash: hash[:], Grants: []fsm.Grant{{Role: role, Projects: []string{"shop"}}}}})
	}
	g.must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{note("disk_low", "n1", ""), note("restart_loop", "shop", "shop"), note("project_degraded", "docs", "docs"), note("certificate_fails", "www.example.org", "docs")}},
		fsm.AlertSilence{Alert: "disk_low", Until: fsm.Now() + 3_600_000, Reason: "a new disk"})
	c := g.client(t, "secret-of-a-operator", 0)
	if got, err := c.Alerts(t.Context(), client.AlertFilter{}); err != nil || len(got.Items) != 1 || got.Items[0].Object != "shop" || len(got.Silences) > 0 {
		t.Errorf("%+v, %v", got, err)
	}
	silence := func(c *client.Client, kind, object string) error {
		_, err := c.Silence(t.Context(), api.SilenceSet{Kind: kind, Object: object, For: 60_000, Reason: "it is known"})
		return err
	}
	if err := silence(c, "restart_loop", "shop"); err != nil {
		t.Error(err)
	}
	if err := silence(c, "project_unhealthy", "shop"); err != nil { // there is none yet
		t.Error(err)
	}
	for kind, object := range map[string]string{"project_degraded": "docs", "certificate_fails": "www.example.org"} {
		others, none := silence(c, kind, object), silence(c, kind, "nothing")
		wantCode(t, others, errs.NotFound)
		if others == nil || strings.ReplaceAll(others.Error(), object, "nothing") != none.Error() {
			t.Errorf("what is others' is answered with %v, what there is not with %v", others, none)
		}
	}
	wantCode(t, silence(c, "restart_loop", ""), errs.Forbidden)
	wantCode(t, silence(c, "disk_low", "n1"), errs.Forbidden)
	wantCode(t, c.EndSilence(t.Context(), "disk_low", ""), errs.Forbidden)
	wantCode(t, silence(g.client(t, "secret-of-a-viewer", 0), "restart_loop", "shop"), errs.Forbidden)
	if res := g.ask(t, "GET", "/api/alerts?projects=shop", ""); res.StatusCode != http.StatusUnprocessableEntity && res.StatusCode != http.StatusBadRequest {
		t.Error(res.Status)
	}
	for _, change := range []fsm.Body{fsm.ProjectDelete{Name: "shop"}, fsm.ProjectCreate{Name: "shop"}} {
		g.must(t, change)
		if got, err := c.Alerts(t.Context(), client.AlertFilter{}); err != nil || len(got.Items)+len(got.Silences) > 0 {
			t.Errorf("after %s, the name has the alerts of the deleted project: %+v, %v", change.Kind(), got, err)
		}
	}
}
