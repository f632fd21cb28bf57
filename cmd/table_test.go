package cmd

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

var noColor = map[string]string{"NO_COLOR": "1"}

func wantWidth(t rapid.TB, text string, width int) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if n := utf8.RuneCountInString(line); n > width {
			t.Errorf("a line has %d columns, want at most %d:\n%s", n, width, text)
		}
	}
}

func TestListsFit80Columns(t *testing.T) {
	k := &fakeCluster{t: t}
	k.group.Peers = []api.Peer{{ID: "web-01", State: fsm.NodeReady, Engine: "docker", Version: "v1.2.3", APIAddr: "192.168.100.101:7400", IngressAddr: "192.168.100.101:7480",
		Role: api.RoleFollower, Reachable: true, MatchIndex: 123456}}
	k.list.Items = []fsm.Deployment{{ID: fsm.NewID(), Project: "storefront", Number: 112, Status: fsm.StatusSuperseded, Phase: fsm.PhaseCopyingFiles}}
	for args, header := range map[string]string{"status": "NODE +ROLE", "deployments": "DEPLOYMENT +PROJECT", "repairs": "ORDERED +KIND", "stuck": "DEPLOYMENT +PROJECT"} {
		code, out, problems := cmdline{args: []string{args}, env: merge(k.env(), noColor), screen: true}.run(t)
		if code != cli.ExitOK || !regexp.MustCompile(header).MatchString(out) {
			t.Errorf("%s: exit code %d, want a table:\n%s%s", args, code, out, problems)
		}
		wantWidth(t, out+problems, 80)
	}
}
