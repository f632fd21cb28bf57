package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

func TestDeploymentNotifiesSubscribedChannels(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(ProjectCreate{Name: "shop"})
	m.ok(ProjectCreate{Name: "blog"})
	for _, c := range []ChannelSet{chat("all", "", ChannelEvents...), chat("shop", "shop", EventsDeployed), chat("blog", "blog", ChannelEvents...), chat("fails", "", EventsFailed)} {
		m.ok(c)
	}
	served := m.activate(1, "shop")
	failed := m.create(2, "shop")
	m.ok(DeploymentFail{ID: failed, Phase: PhaseQueued, Failure: Failure{Code: errs.Deadline, Message: "it took too long", Hint: "look"}})
	m.ok(AlertsNote{Alerts: []AlertNote{alert(5, SeverityWarning, "restart_loop", "shop"), alert(6, SeverityWarning, "stuck", "shop")}})
	for channel, want := range map[string]string{
		"all":   "deployed:" + served + " deployment_failed:" + failed + " alert:shop alert:shop",
		"shop":  "deployed:" + served + " alert:shop", // a crash loop is a follow-up to the deployment notification
		"blog":  "",
		"fails": "deployment_failed:" + failed,
	} {
		if got := m.told(channel); got != want {
			t.Errorf("%s is told %q, want %q", channel, got, want)
		}
	}
	m.ok(ProjectDelete{Name: "blog"})
	if m.state().Channel("blog") != nil {
		t.Error("a project's channel outlives it")
	}
}

// A channel that was notified of a deployment is also notified if it fails later, whether or not it is rolled back.
func TestFailureAfterGoingLiveIsNotified(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(ProjectCreate{Name: "shop"})
	m.ok(chat("deploys", "shop", EventsDeployed))
	m.ok(chat("fails", "", EventsFailed))
	m.ok(chat("alerts", "", EventsAlerts))
	first, second := m.activate(1, "shop"), m.activate(2, "shop")
	m.ok(DeploymentRollback{ID: nth(3), Project: "shop", Target: first, Automatic: true, From: second, Reason: "queued to roll back from deployment 2: it is ill on node n1: for long"})
	for channel, want := range map[string]string{"deploys": "deployed:" + first + " deployed:" + second + " rolled_back:" + second, "fails": "rolled_back:" + second, "alerts": ""} {
		if got := m.told(channel); got != want {
			t.Errorf("%s is told %q, want %q", channel, got, want)
		}
	}
	for n := range m.state().Notices("fails") {
		if n.Message != "it is ill on node n1: for long" || n.Number != 2 || !strings.Contains(n.Hint, "kontiki logs "+second) || n.Severity != SeverityWarning {
			t.Errorf("it is told as %+v", n)
		}
	}
	m.ok(ChannelReport{Name: "deploys", UpTo: "deploys/g"})
	m.ok(DeploymentStart{ID: nth(3), Builder: "n1", Targets: []string{"n1", "n2"}})
	m.until(nth(3), PhaseActive)
	for i, kind := range []string{"project_unhealthy", "project_degraded", "restart_loop", "stuck"} {
		m.ok(AlertsNote{Alerts: []AlertNote{alert(10+i, SeverityWarning, kind, "shop")}})
	}
	var told []string
	for n := range m.state().Notices("deploys") {
		told = append(told, n.Event+" "+n.Kind+n.Message)
	}
	if got, want := strings.Join(told, ", "), "deployed it is version 1 again, alert project_unhealthyit is so, alert project_degradedit is so, alert restart_loopit is so"; got != want {
		t.Errorf("it is told %s, want %s", got, want)
	}
}

// A new channel is notified once of each open alert, so that later resolutions make sense.
func TestNewChannelIsNotifiedOfActiveAlerts(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(AlertSilence{Alert: "stuck", Until: 1_100_000_000, Reason: "it is known"})
	m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityWarning, "disk_low", "n1"), alert(2, SeverityWarning, "disk_low", "n2"), alert(3, SeverityInfo, "node_drained", "n2"), alert(4, SeverityWarning, "stuck", "n1")}})
	m.ok(AlertsNote{Alerts: []AlertNote{{ID: nth(2), Over: true}}})
	m.ok(chat("ops", "", EventsAlerts))
	m.ok(chat("later", "", EventsFailed))
	for _, events := range [][]string{{EventsAlerts}, {EventsAlerts, EventsFailed}} {
		for _, name := range []string{"ops", "later"} {
			change := chat(name, "", events...)
			change.From = m.state().Channel(name).CreateIndex
			m.ok(change)
		}
	}
	m.ok(AlertsNote{Alerts: []AlertNote{{ID: nth(1), Over: true}}})
	for _, name := range []string{"ops", "later"} {
		if got, want := m.told(name), "alert:n1 alert_over:n1"; got != want {
			t.Errorf("%s is told %q, want %q", name, got, want)
		}
	}
}

func TestOnlyDeliveredNoticesAreRemoved(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(chat("ops", "", EventsAlerts))
	m.ok(chat("ops2", "", EventsAlerts)) // the other channel's name is a prefix of this one
	for i := range 3 {
		m.ok(AlertsNote{Alerts: []AlertNote{alert(i, SeverityWarning, "disk_low", node(string(rune('a'+i))).ID)}})
	}
	notices := collect(m.state().Notices("ops"))
	m.ok(ChannelReport{Name: "ops", Error: "connection refused", RetryAt: 5})
	m.ok(ChannelReport{Name: "ops", Error: "connection refused", RetryAt: 6})
	if d := m.state().Channel("ops").Delivery; d.Failures != 2 || d.RetryAt != 6 || len(notices) != 3 {
		t.Errorf("after a failure it is %+v", d)
	}
	m.ok(ChannelReport{Name: "ops", UpTo: notices[1].ID})
	if m.told("ops") != "alert:c" || m.told("ops2") != "alert:a alert:b alert:c" || m.state().Channel("ops").Delivery.Failures != 0 {
		t.Errorf("%q and %q are left", m.told("ops"), m.told("ops2"))
	}
	m.ok(SecretKey{Key: "k2"})
	m.ok(SecretReseal{Object: "channel:ops", Values: []Reseal{{Name: "url", Old: box("url"), New: Sealed{Key: "k2", Box: []byte("anew")}}}})
	if m.state().Channel("ops").Secrets["url"].Key != "k2" {
		t.Error("its URL is not sealed anew")
	}
	m.ok(ChannelDelete{Name: "ops"})
	if m.told("ops") != "" || m.told("ops2") == "" {
		t.Error("with a channel not what waits for it goes")
	}
}

func TestChannelQueueIsBounded(t *testing.T) {
	testtier.Slow(t)
	m := atLevel(t, Level6)
	m.ok(chat("ops", "", EventsAlerts))
	for i := range maxNotices/100 + 1 {
		var many AlertsNote
		for j := range 100 {
			many.Alerts = append(many.Alerts, alert(100*i+j, SeverityWarning, "disk_low", nth(100*i+j)))
		}
		m.ok(many)
	}
	if n, d := len(collect(m.state().Notices("ops"))), m.state().Channel("ops").Delivery; n != maxNotices || d.Dropped != 100 {
		t.Errorf("%d wait, and %d were dropped", n, d.Dropped)
	}
}

func TestChannelsAreChecked(t *testing.T) {
	m := atLevel(t, Level6)
	for field, change := range map[string]func(*ChannelSet){
		"name": func(c *ChannelSet) { c.Name = "O P S" }, "kind": func(c *ChannelSet) { c.Type = "pigeon" },
		"url": func(c *ChannelSet) { c.Secrets = nil }, "events": func(c *ChannelSet) { c.Events = []string{"all"} },
		"to": func(c *ChannelSet) { c.Type, c.Secrets, c.To = ChannelEmail, nil, []string{"ops"} },
	} {
		c := chat("ops", "", EventsAlerts)
		change(&c)
		if err := m.refuse(errs.Invalid, c); err.Field != field {
			t.Errorf("%s: it names %s: %v", field, err.Field, err)
		}
	}
	m.refuse(errs.NotFound, chat("ops", "nobody", EventsAlerts))
	m.ok(ChannelSet{Name: "mail", Type: ChannelEmail, To: []string{"ops@example.org"}, Events: []string{EventsAlerts}})
}
