package httpapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/base/testtier"
)

// mirrored returns a leader with a healthy mirror.
func mirrored() *leaderAccount {
	l := twoNodesReport()
	l.status.Mirror = &api.MirrorStatus{State: api.MirrorStreaming, Node: "n1", Applied: 5, Rows: 12, RowsPerSecond: 1.5, Transactions: 3,
		Verified: &api.MirrorVerified{Passes: 1, Rows: 9}}
	return l
}

func status(t *testing.T, g *group) (out api.MirrorStatus) {
	t.Helper()
	if err := json.Unmarshal([]byte(read(t, g.ask(t, "GET", "/api/mirror", ""))), &out); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestMirrorStatus(t *testing.T) {
	l := mirrored()
	g := monitored(t, l)
	if got := status(t, g); got.State != api.MirrorStreaming || got.Node != "n1" || got.Applied != 5 || got.Rows != 12 || got.Reported != nil || got.Unknown != "" {
		t.Errorf("%+v", got)
	}
	g.must(t, fsm.MirrorReport{Applied: 2})
	if got := status(t, g); got.Reported == nil || got.Reported.Applied != 2 {
		t.Errorf("%+v", got.Reported)
	}
	l.status.Mirror = nil
	if got := status(t, g); got.State != api.MirrorOff || got.Node != "n1" {
		t.Errorf("without one: %+v", got)
	}
	l.err = errs.New(errs.Unavailable, "n1 does not answer")
	if got := status(t, g); got.State != api.MirrorOff || got.Unknown != "n1 does not answer" || got.Reported == nil {
		t.Errorf("without a leader: %+v", got)
	}
}

func TestMirrorVerifyAndRebuild(t *testing.T) {
	m := &memory{}
	g := monitored(t, mirrored(), func(d *httpapi.Deps) { d.Mirror = m })
	for path, want := range map[string]string{"verify": `{"missing":2,"differing":0,"foreign":0,"altered":1}`, "rebuild": `{"applied_index":7,"rows":3,"took":"5ms"}`} {
		res := g.ask(t, "POST", "/api/mirror/"+path, "")
		if got := read(t, res); res.StatusCode != http.StatusOK || got != want {
			t.Errorf("%s: %s, %s", path, res.Status, got)
		}
	}
	if log := g.replicas[0].logs.String() + g.replicas[1].logs.String(); !strings.Contains(log, "mirror rebuilt") || !strings.Contains(log, "actor=admin") {
		t.Errorf("who rebuilt it is not in the log: %s", log)
	}
	m.err = errs.New(errs.ForeignMirror, "it is the mirror of another cluster")
	for _, path := range []string{"verify", "rebuild"} {
		if res := g.ask(t, "POST", "/api/mirror/"+path, ""); res.StatusCode != http.StatusConflict {
			t.Errorf("%s of a foreign one: %s", path, res.Status)
		}
	}
	without := monitored(t, mirrored())
	for _, path := range []string{"verify", "rebuild"} {
		if res := without.ask(t, "POST", "/api/mirror/"+path, ""); res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("%s without one: %s", path, res.Status)
		}
	}
}

func TestMirrorForget(t *testing.T) {
	l := mirrored()
	g := monitored(t, l)
	g.must(t, fsm.MirrorReport{Applied: 2})
	if res := g.ask(t, "POST", "/api/mirror/forget", ""); res.StatusCode != http.StatusConflict || g.replicas[0].State().Mirror() == nil {
		t.Errorf("while there is one: %s", res.Status)
	}
	l.status.Mirror, l.err = nil, errs.New(errs.Unavailable, "n1 does not answer")
	if res := g.ask(t, "POST", "/api/mirror/forget", ""); res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("without a leader: %s", res.Status)
	}
	l.err = nil
	if res := g.ask(t, "POST", "/api/mirror/forget", ""); res.StatusCode != http.StatusNoContent || g.replicas[0].State().Mirror() != nil {
		t.Errorf("%s", res.Status)
	}
	if res := g.ask(t, "POST", "/api/mirror/forget", ""); res.StatusCode != http.StatusNotFound {
		t.Errorf("once more: %s", res.Status)
	}
}

// Mirror problems make the cluster degraded but never critical, because no deployment depends on the mirror.
func TestMirrorAlerts(t *testing.T) {
	testtier.Slow(t)
	late := fsm.Now()
	for name, tt := range map[string]struct {
		change func(*api.LeaderStatus)
		want   string
	}{
		"well":             {func(*api.LeaderStatus) {}, ""},
		"not the leader's": {func(l *api.LeaderStatus) { l.Mirror = nil }, "mirror_off"},
		"behind":           {func(l *api.LeaderStatus) { l.Mirror.State, l.Mirror.LagSeconds = "connecting", 31 }, "mirror_behind"},
		"a little behind":  {func(l *api.LeaderStatus) { l.Mirror.State, l.Mirror.LagSeconds = "connecting", 29 }, ""},
		"of another cluster": {func(l *api.LeaderStatus) {
			l.Mirror.State, l.Mirror.LastError = api.MirrorStopped, &api.MirrorError{Error: *errs.New(errs.ForeignMirror, "it is c2's")}
		}, "mirror_foreign"},
		"ahead": {func(l *api.LeaderStatus) {
			l.Mirror.State, l.Mirror.LastError = api.MirrorStopped, &api.MirrorError{Error: *errs.New(errs.MirrorAhead, "it is at 9")}
		}, "mirror_ahead"},
		"drifted": {func(l *api.LeaderStatus) {
			l.Mirror.State, l.Mirror.LastError = api.MirrorStopped, &api.MirrorError{Error: *errs.New(errs.SchemaMismatch, "a column is gone").WithHint("see the docs")}
		}, "mirror_schema_mismatch"},
		"stopped":              {func(l *api.LeaderStatus) { l.Mirror.State = api.MirrorStopped }, "mirror_stopped"},
		"altered":              {func(l *api.LeaderStatus) { l.Mirror.Verified.Altered = 3 }, "mirror_tampered"},
		"mended":               {func(l *api.LeaderStatus) { l.Mirror.Verified.Differing, l.Mirror.Verified.Found = 1, late }, "mirror_tampered"},
		"mended long ago":      {func(l *api.LeaderStatus) { l.Mirror.Verified.Differing, l.Mirror.Verified.Found = 1, late-7_200_000 }, ""},
		"without verification": {func(l *api.LeaderStatus) { l.Mirror.Verified = nil }, ""},
	} {
		l := mirrored()
		tt.change(&l.status)
		g := monitored(t, l)
		g.must(t, fsm.MirrorReport{Applied: 2})
		got, err := g.client(t, adminSecret, 1).MonitoringHealth(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		kind, health := "", api.HealthOK
		if len(got.Alerts) > 0 {
			kind, health = got.Alerts[0].Kind, api.HealthDegraded
		}
		if kind != tt.want || len(got.Alerts) > 1 || got.Status != health || kind != "" && (got.Alerts[0].Hint == "" || got.Alerts[0].Message == "") {
			t.Errorf("%s: %s, %+v", name, got.Status, got.Alerts)
		}
	}
}

func TestMirrorMetricsAndStats(t *testing.T) {
	l := mirrored()
	l.status.Mirror.LagEntries, l.status.Mirror.LagSeconds = 4, 2.5
	l.status.Mirror.LastError = &api.MirrorError{Error: *errs.New(errs.DiskFull, "no room"), At: 1_700_000_000_000}
	g := monitored(t, l)
	g.must(t, fsm.MirrorReport{Applied: 2})
	found := g.scrape(t, 0)
	for name, want := range map[string]float64{"kontiki_mirror_applied_index": 5, "kontiki_mirror_lag_entries": 4, "kontiki_mirror_lag_seconds": 2.5, "kontiki_mirror_rows_per_second": 1.5,
		"kontiki_mirror_streaming": 1, "kontiki_mirror_altered": 0, "kontiki_mirror_last_error_timestamp_seconds": 1_700_000_000} {
		if f := found[name]; f == nil || f.Metric[0].GetGauge().GetValue() != want {
			t.Errorf("%s is %v, want %v", name, f, want)
		}
	}
	for name, want := range map[string]float64{"kontiki_mirror_rows_total": 12, "kontiki_mirror_overflow_total": 0, "kontiki_mirror_mended_total": 0, "kontiki_mirror_failures_total": 0} {
		if f := found[name]; f == nil || f.Metric[0].GetCounter().GetValue() != want {
			t.Errorf("%s is %v, want %v", name, f, want)
		}
	}
	stats, err := g.client(t, adminSecret, 1).Stats(t.Context())
	if err != nil || stats.Mirror == nil || stats.Mirror.LagEntries != 4 || stats.Mirror.LastError.Message != "no room" {
		t.Errorf("%+v, %v", stats.Mirror, err)
	}
}
