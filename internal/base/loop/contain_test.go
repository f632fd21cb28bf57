package loop

import (
	"log/slog"
	"strings"
	"testing"
)

func TestAPanicIsLoggedWithItsStack(t *testing.T) {
	var out strings.Builder
	Contain(slog.New(slog.NewTextHandler(&out, nil)), "alerts", func() { panic("broken") })
	if got := out.String(); !strings.Contains(got, "task=alerts panic=broken") || !strings.Contains(got, "contain_test.go") {
		t.Errorf("the log has %q", got)
	}
}
