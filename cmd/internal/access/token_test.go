package access

import (
	"strings"
	"testing"
	"time"
)

func TestJoinTokenExpiryText(t *testing.T) {
	now := time.Date(2026, 1, 2, 15, 0, 0, 0, time.Local)
	for ahead, want := range map[time.Duration]string{
		0:                "until 2026-01-02 16:00:00",
		20 * time.Second: "until 2026-01-02 16:00:20",
		2 * time.Hour:    "for 1h0m0s, until 2026-01-02 18:00:00 (the issuing node's clock is 2h0m0s ahead of this machine's clock)",
		-2 * time.Hour:   "is 2h0m0s behind this machine's clock)",
	} {
		if got := expiryText(now.Add(ahead+time.Hour), now, time.Hour); !strings.HasSuffix(got, want) {
			t.Errorf("%s ahead: %s", ahead, got)
		}
	}
}
