package harness

import (
	"os"
	"testing"
)

func TestRaceReportIsFoundOnce(t *testing.T) {
	const entry, stack = "{\"msg\":\"node is running\"}\n", "Write at 0x00c000012345 by goroutine 7:\n  main.main()\n"
	const report = "==================\nWARNING: DATA RACE\n" + stack + "==================\n"
	n, log := &Node{Dir: t.TempDir()}, ""
	for i, step := range []struct{ logged, want string }{
		{entry, ""}, {report + entry, stack}, {entry, ""}, {report[:25], ""}, {report[25:], stack},
	} {
		log += step.logged
		if err := os.WriteFile(n.LogFile(), []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := n.newRaceReport(); got != step.want {
			t.Errorf("step %d: the report is %q, want %q", i, got, step.want)
		}
	}
}
