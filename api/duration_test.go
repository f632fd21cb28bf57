package api

import (
	"testing"
	"time"
)

func TestParseSpan(t *testing.T) {
	for text, want := range map[string]time.Duration{"90d": 90 * 24 * time.Hour, "1d": 24 * time.Hour, "12h": 12 * time.Hour, "1h30m": 90 * time.Minute,
		"106751d": 106751 * 24 * time.Hour, "106752d": 0, "0d": 0, "-1d": 0, "+1d": 0, "1.5d": 36 * time.Hour, "d": 0, "": 0, "0s": 0, "-5m": 0, "90": 0, "9999999999999999999d": 0} {
		if got, err := ParseSpan(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q is %s, %v; want %s", text, got, err, want)
		}
	}
}
