package monitor

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kontiki/fsm"
)

// The troubleshooting guide explains every alert that the node's state and the leader's status can raise.
func TestTheGuideExplainsEveryAlert(t *testing.T) {
	guide, err := os.ReadFile("../../docs/TROUBLESHOOTING.md")
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob("alerts*.go")
	if err != nil {
		t.Fatal(err)
	}
	var source []byte
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(name, "_test.go") {
			source = append(source, text...)
		}
	}
	kinds := []string{"mirror_foreign", "mirror_ahead", "mirror_schema_mismatch"} // derived from the error codes that stop a mirror
	for _, m := range regexp.MustCompile(`(?:add\(|return )"(mirror_[a-z]+)"`).FindAllStringSubmatch(string(source), -1) {
		if m[1] != "mirror_" {
			kinds = append(kinds, m[1])
		}
	}
	for _, m := range regexp.MustCompile(`(?:Kind: |Severity\w+, |severity, )"([a-z_]+)"`).FindAllStringSubmatch(string(source), -1) {
		kinds = append(kinds, m[1])
	}
	named := map[string]string{"AlertChannelFailing": fsm.AlertChannelFailing}
	for _, m := range regexp.MustCompile(`Kind: fsm\.(\w+)`).FindAllStringSubmatch(string(source), -1) {
		kinds = append(kinds, cmp.Or(named[m[1]], m[1]))
	}
	for _, status := range []fsm.HealthStatus{fsm.HealthUnhealthy, fsm.HealthDegraded, fsm.HealthUnknown} {
		kinds = append(kinds, "project_"+string(status))
	}
	if len(kinds) < 34 {
		t.Fatalf("only %v are found", kinds)
	}
	for _, kind := range kinds {
		if kind != "project_" && resolveChecks[kind] == nil {
			t.Errorf("%s is not among the kinds of alerts", kind)
		}
		if kind != "project_" && !strings.Contains(string(guide), "`"+kind+"`") {
			t.Errorf("the guide does not explain %s", kind)
		}
	}
}
