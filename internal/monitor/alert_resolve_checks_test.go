package monitor

import (
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// A new leader resolves an alert only after it has observed the recovery itself.
func TestNoAlertIsResolvedWithoutAnObservation(t *testing.T) {
	unreachable := func(o *View) {
		o.Group.Peers[0].Reachable = false
		delete(o.Leader.Nodes, "n1")
	}
	for _, tt := range []struct {
		kind, object  string
		blind, seeing func(*View)
	}{
		{"project_unhealthy", "hello", unreachable, nil},
		{"project_degraded", "hello", unreachable, nil},
		{"restart_loop", "hello", unreachable, nil},
		{"project_unknown", "hello", func(o *View) { o.Leader.Nodes["n1"] = api.NodeSummary{Engine: "down"} }, nil},
		{"node_away", "n1", unreachable, nil},
		{"node_lost", "n1", unreachable, nil},
		{"node_silent", "n1", unreachable, nil},
		{"disk_low", "n1", func(o *View) { o.Leader.Nodes["n1"] = api.NodeSummary{} }, nil},
		{"blob_damaged", "n1", nil, func(o *View) { o.Leader.Nodes["n1"] = api.NodeSummary{VerifiedAt: o.Now + 1} }},
		{"state_differs", "n2", func(o *View) { o.Leader.States = &api.StateCheck{Index: 9, Missing: []string{"n2"}} },
			func(o *View) { o.Leader.States = &api.StateCheck{Index: 10, Missing: []string{"n3"}} }},
		{"mirror_behind", "", func(o *View) { o.Leader.Mirror = &api.MirrorStatus{State: api.MirrorStopped} },
			func(o *View) { o.Leader.Mirror = &api.MirrorStatus{State: api.MirrorStreaming} }},
		{"leadership_flaps", "", nil, nil},
	} {
		l := atLevel6(t)
		l.active("hello", "n1", "n2")
		l.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: fsm.NewID(), Severity: api.SeverityWarning, Kind: tt.kind, Object: tt.object}}})
		x := lead(l)
		x.looks(0, tt.blind)
		if x.looks(5*time.Minute, tt.blind); l.State().OpenAlert(tt.kind, tt.object) == nil {
			t.Errorf("%s was resolved without an observation", tt.kind)
		}
		x.looks(5*time.Minute, tt.seeing)
		if x.looks(time.Minute, tt.seeing); l.State().OpenAlert(tt.kind, tt.object) != nil {
			t.Errorf("%s is still open after the recovery was observed", tt.kind)
		}
	}
}

// Neither getting worse nor running between two crashes resolves a project's alerts.
func TestACrashLoopIsOneOutage(t *testing.T) {
	l := atLevel6(t)
	id, x := l.active("hello", "n1", "n2"), lead(l)
	becomes := func(status fsm.HealthStatus, reason string, notes ...string) {
		t.Helper()
		l.Must(t, fsm.HealthNote{Deployment: id, Status: status, Instances: []fsm.InstanceNote{{Node: "n1", Status: status, Reason: reason}}})
		x = lead(l)
		x.looks(0, nil)
		want(t, string(status), x.looks(50*time.Second, nil), notes...)
	}
	becomes(fsm.HealthDegraded, fsm.CrashLoop, "new warning project_degraded hello")
	becomes(fsm.HealthUnhealthy, fsm.CrashLoop, "new critical project_unhealthy hello")
	becomes(fsm.HealthStarting, "")
	becomes(fsm.HealthDegraded, fsm.CrashLoop)
	later := func(o *View) { o.Now += stableAfter }
	x.looks(0, later)
	want(t, "it has served for minutes", x.looks(time.Minute, later), "over project_unhealthy hello")
	becomes(fsm.HealthHealthy, "", "over project_degraded hello")
}

func TestAlertsAboutClocksBlobsAndTheCAAreResolved(t *testing.T) {
	agree := func(o *View) { o.Leader.Clocks = map[string]fsm.Millis{"n2": 0, "n3": 0} }
	for _, tt := range []struct{ kind, object string }{
		{"clock_apart", "n2"}, {"clock_apart", ""}, {"clock_apart", "removed"}, {"blob_under_replicated", ""},
		{"authority_ends", ""}, {"node_certificate_ends", "n2"}, {"certificate_fails", "removed.example.org"},
	} {
		l := atLevel6(t)
		l.active("hello", "n1", "n2")
		l.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: fsm.NewID(), Severity: api.SeverityWarning, Kind: tt.kind, Object: tt.object}}})
		x := lead(l)
		if tt.kind == "clock_apart" {
			x.looks(0, nil)
			want(t, "no clock was read", x.looks(time.Minute, nil))
		}
		x.looks(0, agree)
		want(t, tt.kind, x.looks(time.Minute, agree), "over "+tt.kind+" "+tt.object)
	}
}

func TestACertificateAlertFollowsItsReplacement(t *testing.T) {
	const host = "www.example.org"
	l := atLevel6(t)
	l.Must(t, fsm.ProjectCreate{Name: "shop", Domains: []string{host}})
	l.active("shop", "n1", "n2")
	x := lead(l)
	upload := func(validity fsm.Time, note string) {
		t.Helper()
		l.Must(t, fsm.CertificateSet{Name: host, Issued: issued(validity, host)})
		x.looks(0, nil)
		want(t, note, x.looks(time.Minute, nil), note+" certificate_ends "+host)
	}
	upload(hour, "new critical")
	upload(9*day, "warning")
	upload(90*day, "over")
}
