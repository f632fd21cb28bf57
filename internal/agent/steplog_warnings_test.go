package agent

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestNoWarningIsDroppedSilently(t *testing.T) {
	for count, want := range map[int]string{12: "warning 11 ", 40: "more warnings: kontiki logs"} {
		var l stepLog
		for i := range count {
			l.warnOfSource([]string{fmt.Sprint("warning ", i, " ", strings.Repeat("x", 230))})
		}
		var d fsm.Deployment
		d.PhaseMetadata = l.metadata
		all := strings.Join(d.Warnings(), "\n")
		if err := fsm.CheckMetadata(l.metadata); err != nil || !strings.HasPrefix(all, "warning 0 ") || !strings.Contains(all, want) || strings.Contains(all, "…") {
			t.Errorf("%d warnings become %s: %v", count, all, err)
		}
	}
}
