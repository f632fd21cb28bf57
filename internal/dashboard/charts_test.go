package dashboard

import (
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

func TestAChartHasGapsWhereNothingWasMeasured(t *testing.T) {
	value := func(v float64) *float64 { return &v }
	m := api.Measured{Series: make([]*float64, api.UsageMinutes)}
	m.Series[0], m.Series[10], m.Series[11], m.Series[59] = value(0), value(50), value(300), value(25)
	c := draw(m, 100, nil)
	want := []segment{{From: "0", To: "0", Line: "0 24.0 0 24.0"}, {Gap: true, From: "0", To: "10", Width: "10"}, {From: "10", To: "11", Line: "10 12.0 11 0.0"},
		{Gap: true, From: "11", To: "59", Width: "48"}, {From: "58.5", To: "59", Line: "58.5 18.0 59 18.0"}}
	if len(c.Parts) != len(want) {
		t.Fatalf("%+v", c.Parts)
	}
	for i := range want {
		if c.Parts[i] != want[i] {
			t.Errorf("part %d is %+v, want %+v", i, c.Parts[i], want[i])
		}
	}
	if c := emptyChart(); c.Now != "?" || len(c.Parts) != 1 || c.Parts[0].Width != "59" {
		t.Errorf("an unknown value is %+v", c)
	}
}

func TestMemoryInTheUnitsOfLimits(t *testing.T) {
	const mib = 1 << 20
	for _, row := range []struct {
		used, limit float64
		want        string
	}{
		{249 * mib, 256 * mib, "249 of 256 MiB"}, {3.2 * mib, 2048 * mib, "3.2 MiB of 2 GiB"}, {9.44 * 1024 * mib, 16384 * mib, "9.4 of 16 GiB"},
		{0, 0, "0 B"}, {1023.7 * mib, 0, "1 GiB"}, {5 << 50, 0, "5120 TiB"},
	} {
		if got := formatMemory(row.used, row.limit); got != row.want {
			t.Errorf("%.0f of %.0f is %q, want %q", row.used, row.limit, got, row.want)
		}
	}
}

func TestLeaderSinceFormat(t *testing.T) {
	now := time.Date(2025, 12, 24, 14, 30, 0, 0, time.UTC)
	for at, want := range map[time.Time]string{now.Add(-time.Hour): "13:30 UTC", now.Add(-24 * time.Hour): "23 December", now.AddDate(-1, 0, 0): "24 December 2024"} {
		if got := since(fsm.Time(at.UnixMilli()), now); got != want {
			t.Errorf("%s is %q, want %q", at, got, want)
		}
	}
	if got := since(0, now); got != "" {
		t.Errorf("an unknown value is shown as %q", got)
	}
}
