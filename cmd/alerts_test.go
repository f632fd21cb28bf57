package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestAlertsAreShownWithHints(t *testing.T) {
	began, soon := fsm.Now()-3*60_000, fsm.Now()+3_600_000
	quiet := fsm.Silence{Kind: "disk_low", Object: "n2", Until: soon, By: "ops", Reason: "the new disk comes"}
	answer := api.Alerts{Page: api.Page[api.AlertItem]{Items: []api.AlertItem{
		{Severity: "warning", Kind: "stuck", Object: "D1", Message: "a deployment is stuck", Hint: "wait", BeganAt: began},
		{Severity: "warning", Kind: "disk_low", Object: "n2", Message: "little room", Hint: "make room", BeganAt: began, Silence: &quiet},
		{Severity: "critical", Kind: "node_lost", Object: "n3", Message: "it is lost", BeganAt: began, EndedAt: began + 60_000}}},
		Silences: []fsm.Silence{quiet, {Kind: "node_away", Until: soon, By: "ops", Reason: "a new switch"}}}
	var asked []string
	var sent api.SilenceSet
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.Method+" "+r.URL.RequestURI())
		var out any = answer
		if r.Method == http.MethodPut {
			if err := json.NewDecoder(r.Body).Decode(&sent); err != nil {
				t.Error(err)
			}
			out = quiet
		}
		if r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(s.Close)
	until := time.UnixMilli(int64(soon)).Format("15:04")
	for _, row := range []struct {
		args  []string
		code  int
		asks  string
		words []string
	}{
		{[]string{"alerts"}, cli.ExitOK, "GET /api/alerts?limit=200&state=open", []string{"stuck", "3m ago", "next: wait", "silenced until " + until + " by ops: the new disk comes", "resolved 2m ago", "with no matching alert: node_away until " + until}},
		{[]string{"alerts", "--since", "24h", "--project", "shop"}, cli.ExitOK, "GET /api/alerts?limit=200&project=shop&since=24h", nil},
		{[]string{"alerts", "--all", "--json"}, cli.ExitOK, "GET /api/alerts?limit=200", []string{`"silences":[{`, `"items":[{`}},
		{[]string{"alerts", "silence", "disk_low", "n2", "--for", "2h", "--reason", "the new disk comes"}, cli.ExitOK, "PUT /api/alerts/silences", []string{"kontiki alerts unsilence disk_low n2"}},
		{[]string{"alerts", "unsilence", "disk_low", "n2"}, cli.ExitOK, "DELETE /api/alerts/silences?kind=disk_low&object=n2", []string{"notifications for disk_low n2 are enabled again"}},
		{[]string{"alerts", "silence", "disk_low"}, cli.ExitUsage, "", []string{"a silence requires a reason", "next: "}},
		{[]string{"alerts", "silence", "disk_low", "--for", "-1h", "--reason", "x"}, cli.ExitUsage, "", []string{"positive duration"}},
		{[]string{"alerts", "--since", "soon"}, cli.ExitUsage, "", []string{"invalid --since"}},
	} {
		asked = nil
		code, out, problems := cmdline{args: row.args, env: map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}}.run(t)
		if code != row.code || strings.Join(asked, " ") != row.asks {
			t.Errorf("%v: exit code %d, asks %v", row.args, code, asked)
		}
		for _, w := range row.words {
			if !strings.Contains(out+problems, w) {
				t.Errorf("%v does not print %q:\n%s%s", row.args, w, out, problems)
			}
		}
		if strings.Contains(out, "make room") && !strings.Contains(out, `"items"`) {
			t.Error("a hint is shown for a silenced alert")
		}
	}
	if sent != (api.SilenceSet{Kind: "disk_low", Object: "n2", For: 7_200_000, Reason: "the new disk comes"}) {
		t.Errorf("it sends %+v", sent)
	}
}
