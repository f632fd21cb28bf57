package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// told returns the events that are queued for a channel.
func (m *machine) told(channel string) string {
	var events []string
	for n := range m.state().Notices(channel) {
		events = append(events, n.Event+":"+n.Object+n.Deployment)
	}
	return strings.Join(events, " ")
}

func chat(name, project string, events ...string) ChannelSet {
	return ChannelSet{Name: name, Project: project, Type: ChannelChat, Secrets: map[string]Sealed{"url": box("url")}, Host: "chat.example.org", Events: events}
}

func alert(n int, severity, kind, object string) AlertNote {
	return AlertNote{ID: nth(n), Severity: severity, Kind: kind, Object: object, Project: object, Message: "it is so", Hint: "do this"}
}

func TestAlertNotifiesOnFiringEscalationAndResolution(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(chat("ops", "", EventsAlerts))
	m.ok(chat("deploys", "", EventsFailed))
	m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityWarning, "disk_low", "n1"), alert(2, SeverityWarning, "disk_low", "n1"), alert(3, SeverityInfo, "node_drained", "n2")}})
	m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityWarning, "disk_low", "n1")}})
	for range 3 { // an escalation is announced once, however often it improves in between
		m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityCritical, "disk_low", "n1")}})
		m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityWarning, "disk_low", "n1")}})
	}
	m.ok(AlertsNote{Alerts: []AlertNote{{ID: nth(1), Over: true}, {ID: nth(3), Over: true}, {ID: nth(9), Over: true}}})
	if got, want := m.told("ops"), "alert:n1 alert_worse:n1 alert_over:n1"; got != want || m.told("deploys") != "" {
		t.Errorf("it is told %q, want %q, and %q", got, want, m.told("deploys"))
	}
	if a := m.state().Alert(nth(1)); a.EndedAt == 0 || m.state().Alert(nth(2)) != nil || m.state().OpenAlert("disk_low", "n1") != nil {
		t.Errorf("there is %+v", a)
	}
	m.ok(AlertsNote{Alerts: []AlertNote{alert(4, SeverityWarning, "disk_low", "n1")}})
	if a := m.state().OpenAlert("disk_low", "n1"); a == nil || a.ID != nth(4) {
		t.Errorf("the next one is %+v", a)
	}
	m.refuse(errs.BadCommand, AlertsNote{Alerts: []AlertNote{{ID: nth(5), Kind: "x", Severity: "awful"}}})
}

func TestSilencedAlertNotifiesOnExpiryOrEscalation(t *testing.T) {
	m := atLevel(t, Level6)
	m.ok(chat("ops", "", EventsAlerts))
	m.refuse(errs.Invalid, AlertSilence{Alert: "disk_low", Object: "n1", Until: 2_000_000_000})
	m.refuse(errs.Invalid, AlertSilence{Alert: "disk_low", Object: "n1", Until: 1, Reason: "a new disk comes"})
	m.ok(AlertSilence{Alert: "disk_low", Until: 1_100_000_000, Reason: "a new disk comes"})
	m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityWarning, "disk_low", "n1"), alert(2, SeverityWarning, "disk_low", "n2"), alert(3, SeverityWarning, "disk_low", "n3")}})
	m.ok(AlertsNote{Alerts: []AlertNote{{ID: nth(3), Over: true}}})
	if m.told("ops") != "" {
		t.Errorf("a silenced one is told: %s", m.told("ops"))
	}
	m.ok(AlertsNote{Alerts: []AlertNote{alert(2, SeverityCritical, "disk_low", "n2")}})
	m.ok(AlertSilence{Alert: "disk_low"})
	m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityWarning, "disk_low", "n1")}})
	if got, want := m.told("ops"), "alert:n2 alert:n1"; got != want {
		t.Errorf("it is told %q, want %q", got, want)
	}
	m.refuse(errs.NotFound, AlertSilence{Alert: "disk_low"})
}

func TestResolvedAlertsAreEventuallyPruned(t *testing.T) {
	testtier.Slow(t)
	m := atLevel(t, Level6)
	for i := range keepAlerts + 10 {
		m.ok(AlertsNote{Alerts: []AlertNote{alert(i, SeverityWarning, "disk_low", "n1")}})
		m.ok(AlertsNote{Alerts: []AlertNote{{ID: nth(i), Over: true}}})
	}
	if n := len(collect(m.state().Alerts())); n != keepAlerts || m.state().Alert(nth(keepAlerts+9)) == nil {
		t.Errorf("%d are remembered", n)
	}
}

func TestSilencesAreBounded(t *testing.T) {
	testtier.Slow(t)
	m := atLevel(t, Level6)
	silence := func(object string, minutes Time) AlertSilence {
		return AlertSilence{Alert: "disk_low", Object: object, Until: m.lastTime() + minutes*60_000, Reason: "a new disk comes"}
	}
	m.ok(silence("short", 1))
	for i := range maxSilences - 1 {
		m.ok(silence(nth(i), 24*60))
	}
	m.ok(silence("in the place of the one that is over", 24*60))
	m.refuse(errs.Conflict, silence("one too many", 1))
	m.ok(silence(nth(0), 1)) // it already exists, and is updated
	m.refuse(errs.Invalid, AlertSilence{Alert: "a/b", Until: m.lastTime() + 60_000, Reason: "it would be taken for a about b"})
}

// From level 7, the audit log identifies a silence for all objects by its kind alone.
func TestAuditRecordsTheSilencedAlert(t *testing.T) {
	for level, want := range map[Level]string{Level6: "disk_low/", Level7: "disk_low"} {
		m := atLevel(t, level)
		for object, want := range map[string]string{"": want, "n1": "disk_low/n1"} {
			m.ok(AlertSilence{Alert: "disk_low", Object: object, Until: m.lastTime() + 60_000, Reason: "a new disk comes"})
			if got := m.f.Audit(1)[0].Object; got != want {
				t.Errorf("at level %d the silence of %q is one of %q, want %q", level, object, got, want)
			}
		}
	}
}

func TestAlertsAndSilencesEndWithTheirProject(t *testing.T) {
	for level, want := range map[Level]string{Level8: "alert:shop", Level9: "alert:shop alert_over:shop alert:shop alert:shop/data"} {
		m := atLevel(t, level)
		m.ok(chat("ops", "", EventsAlerts))
		m.ok(ProjectCreate{Name: "shop"})
		m.ok(AlertsNote{Alerts: []AlertNote{alert(1, SeverityCritical, "project_unhealthy", "shop")}})
		m.ok(AlertSilence{Alert: "project_unhealthy", Object: "shop", Until: 1_100_000_000, Reason: "shutting down"})
		m.ok(AlertSilence{Alert: "volume_missing", Object: "shop/data", Until: 1_100_000_000, Reason: "in advance"})
		m.ok(AlertSilence{Alert: "disk_low", Object: "n1", Until: 1_100_000_000, Reason: "a new disk comes"})
		m.ok(ProjectDelete{Name: "shop"})
		m.ok(ProjectCreate{Name: "shop"})
		m.ok(AlertsNote{Alerts: []AlertNote{alert(2, SeverityCritical, "project_unhealthy", "shop"), alert(3, SeverityWarning, "disk_low", "n1"),
			alert(4, SeverityCritical, "volume_missing", "shop/data")}})
		if got := m.told("ops"); got != want {
			t.Errorf("level %d sent %q, want %q", level, got, want)
		}
	}
}
