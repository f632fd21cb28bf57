package cluster

import (
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestCertificateProblemsAreGroupedByReason(t *testing.T) {
	all := make([]api.Certificate, maxHostsPerProblem+3)
	for i := range all {
		all[i] = api.Certificate{Host: "h", Reason: "no", Hint: "do"}
	}
	var out strings.Builder
	printProblems(&cli.App{Out: &out}, all)
	if got, want := out.String(), "\n"+strings.Repeat("h, ", maxHostsPerProblem-1)+"h and 3 more: no\n  next: do\n"; got != want {
		t.Errorf("it prints %q, want %q", got, want)
	}
}

func TestExpiryDate(t *testing.T) {
	now := time.Date(2027, 1, 10, 12, 0, 0, 0, time.Local)
	at := func(d time.Duration) fsm.Time { return fsm.Time(now.Add(d).UnixMilli()) }
	for want, end := range map[string]fsm.Time{"-": 0, "2027-01-12 (in 2 days)": at(49 * time.Hour), "2027-01-09 (expired)": at(-24 * time.Hour)} {
		if got := expiryDate(end, now); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
