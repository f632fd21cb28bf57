package fsm

import (
	"bytes"
	"testing"

	"kontiki/errs"
)

func TestSettingsPut(t *testing.T) {
	m := three(t)
	s := DefaultSettings()
	s.BaseDomain, s.Queue = "apps.example.org", "all"
	m.ok(m.settings(s))
	if got := m.state().Settings(); got.BaseDomain != "apps.example.org" || got.Queue != "all" {
		t.Errorf("settings are %+v", got)
	}
	if c := m.state().Cluster(); c.ModifyIndex != m.index || c.CreateIndex != 1 || c.ID != "cluster-1" {
		t.Errorf("cluster is %+v", c)
	}
}

// Of two changes based on the same settings, the second would undo the first, so it is rejected, even within one entry.
func TestStaleSettingsUpdatesAreRejected(t *testing.T) {
	m := three(t)
	one, two := DefaultSettings(), DefaultSettings()
	one.Keep, two.Builds = 9, 3
	from := m.state().Cluster().ModifyIndex
	r := m.send(m.stamp(SettingsPut{From: from, Settings: one}), m.stamp(SettingsPut{From: from, Settings: two}))
	if r[0].Err != nil || errs.CodeOf(errOf(r[1])) != errs.Conflict || r[1].Err.Hint == "" {
		t.Fatalf("results are %+v", r)
	}
	m.refuse(errs.Conflict, SettingsPut{From: from, Settings: two})
	m.refuse(errs.Conflict, SettingsPut{Settings: two})
	if got := m.state().Settings(); got.Keep != 9 || got.Builds != DefaultSettings().Builds {
		t.Errorf("settings are %+v", got)
	}
	var answer Settings
	if err := r[0].Decode(&answer); err != nil || answer.Keep != 9 {
		t.Errorf("the answer is %+v, %v", answer, err)
	}
}

func TestLongestSettingsAreAccepted(t *testing.T) {
	s := DefaultSettings()
	s.NodeAway, s.NodeLost, s.Stuck, s.RetryBackoff = Longest, Longest, Longest, Longest
	for p := range s.Deadlines {
		s.Deadlines[p] = Longest
	}
	if err := s.Validate(Level1); err != nil {
		t.Error(err)
	}
}

// Settings that are missing from an earlier version's log or snapshot take their defaults.
func TestSettingsOfAnEarlierVersion(t *testing.T) {
	b := initial()
	b.Settings.Sources, b.Settings.KeepLogs = SourceRules{}, 0
	m := empty(t)
	m.ok(b)
	old := DefaultSettings()
	old.Sources, old.KeepLogs, old.Keep = SourceRules{}, 0, 7
	r := m.ok(m.settings(old))
	var answer Settings
	if err := r.Decode(&answer); err != nil || answer.KeepLogs != DefaultSettings().KeepLogs || answer.Keep != 7 {
		t.Errorf("the answer is %+v, %v", answer, err)
	}
	if got := m.state().Settings(); got.Sources.Limit != DefaultSettings().Sources.Limit || got.KeepLogs == 0 || got.Keep != 7 {
		t.Errorf("settings are %+v", got)
	}
	none := DefaultSettings()
	none.KeepLogs = 0
	m.ok(m.settings(none))
	if got := m.state().Settings(); got.KeepLogs != 0 {
		t.Errorf("logs are kept for %s", got.KeepLogs.Std())
	}
	old.FullPass, old.DeepPass, old.WantedIdle, old.OnDemand = 0, 0, 0, ""
	if got := restoredSettings(t, old); got.OnDemand != "on" || got.FullPass != DefaultSettings().FullPass || got.WantedIdle != DefaultSettings().WantedIdle || got.DeepPass != DefaultSettings().DeepPass || got.Validate(Level1) != nil {
		t.Errorf("passes of a snapshot are %+v", got)
	}
	if got := restoredSettings(t, old); got.Sources.Limit == 0 {
		t.Errorf("of a snapshot they are %+v", got)
	}
}

// restoredSettings returns the effective settings after restoring a snapshot with an earlier version's cluster object.
func restoredSettings(t *testing.T, s Settings) Settings {
	t.Helper()
	f := New()
	stream := sealed(rec(recordHead, encode(snapshotHead{Version: 1, Applied: 1})), rec('C', encode(Cluster{ID: "c", Settings: s})))
	if err := f.Restore(bytes.NewReader(stream)); err != nil {
		t.Fatal(err)
	}
	return f.State().Settings()
}

// The log's time, used for retention, comes from the commands and survives a snapshot.
func TestLogTime(t *testing.T) {
	m := three(t)
	if got := m.state().LogTime; got != m.lastTime() {
		t.Errorf("the log's time is %d, the last command's %d", got, m.lastTime())
	}
	ahead := m.stamp(Checkpoint{})
	ahead.Time += 100 * 24 * 3_600_000
	before := m.state().LogTime
	m.send(ahead)
	if got := m.state().LogTime; got != before+logStep {
		t.Errorf("one clock that is ahead brings it on by %s", Millis(got-before).Std())
	}
	f := New()
	if err := f.Restore(bytes.NewReader(snapshotBytes(t, m.f))); err != nil || f.State().LogTime != m.state().LogTime {
		t.Errorf("restored it is %d, %v", f.State().LogTime, err)
	}
}

func TestSettingsPutBeforeInit(t *testing.T) {
	empty(t).refuse(errs.NotFound, SettingsPut{Settings: DefaultSettings()})
}

func TestSettingsRefusals(t *testing.T) {
	m := three(t)
	for name, c := range map[string]struct {
		change func(*Settings)
		field  string
	}{
		"base domain of one label": {func(s *Settings) { s.BaseDomain = "localhost" }, "base_domain"},
		"base domain shouted":      {func(s *Settings) { s.BaseDomain = "Example.Org" }, "base_domain"},
		"away too short":           {func(s *Settings) { s.NodeAway = 999 }, "node_away"},
		"lost before away":         {func(s *Settings) { s.NodeLost = s.NodeAway - 1 }, "node_lost"},
		"stuck too short":          {func(s *Settings) { s.Stuck = 0 }, "stuck"},
		"no attempts":              {func(s *Settings) { s.MaxAttempts = 0 }, "max_attempts"},
		"endless attempts":         {func(s *Settings) { s.MaxAttempts = 101 }, "max_attempts"},
		"no back-off":              {func(s *Settings) { s.RetryBackoff = 0 }, "retry_backoff"},
		"no builds":                {func(s *Settings) { s.Builds = 0 }, "builds"},
		"nothing kept":             {func(s *Settings) { s.Keep = 0 }, "keep"},
		"unknown queue":            {func(s *Settings) { s.Queue = "some" }, "queue"},
		"short deadline":           {func(s *Settings) { s.Deadlines = map[Phase]Millis{PhaseBuilding: 10} }, "deadlines.building"},
		"lost after a year":        {func(s *Settings) { s.NodeLost = 365 * 24 * 3_600_000 }, "node_lost"},
		"stuck after a year":       {func(s *Settings) { s.Stuck = 365 * 24 * 3_600_000 }, "stuck"},
		"back-off over a month":    {func(s *Settings) { s.RetryBackoff = Longest + 1 }, "retry_backoff"},
		"short full pass":          {func(s *Settings) { s.FullPass = 999 }, "full_pass"},
		"endless full pass":        {func(s *Settings) { s.FullPass = Longest + 1 }, "full_pass"},
		"deep more often":          {func(s *Settings) { s.DeepPass = s.FullPass - 1 }, "deep_pass"},
		"endless deep pass":        {func(s *Settings) { s.DeepPass = Longest + 1 }, "deep_pass"},
		"short stuck phase":        {func(s *Settings) { s.StuckPhases = map[Phase]Millis{PhaseBuilding: 999} }, "stuck_phases.building"},
		"no stuck phase":           {func(s *Settings) { s.StuckPhases = map[Phase]Millis{"baking": 5000} }, "stuck_phases"},
		"endless deadline":         {func(s *Settings) { s.Deadlines = map[Phase]Millis{PhaseBuilding: 9_223_372_036_854} }, "deadlines.building"},
		"clones of nothing":        {func(s *Settings) { s.Sources.Limit = 1<<20 - 1 }, "sources.limit"},
		"clones of everything":     {func(s *Settings) { s.Sources.Limit = 64<<30 + 1 }, "sources.limit"},
		"wanted for a moment":      {func(s *Settings) { s.WantedIdle = 9_999 }, "wanted_idle"},
		"wanted for ever":          {func(s *Settings) { s.WantedIdle = Longest + 1 }, "wanted_idle"},
		"on demand at times":       {func(s *Settings) { s.OnDemand = "sometimes" }, "on_demand"},
		"logs kept backwards":      {func(s *Settings) { s.KeepLogs = -1 }, "keep_logs"},
		"logs kept for ever":       {func(s *Settings) { s.KeepLogs = Longest + 1 }, "keep_logs"},
		"deadline of no phase":     {func(s *Settings) { s.Deadlines = map[Phase]Millis{"lunch": 5000} }, "deadlines"},
	} {
		t.Run(name, func(t *testing.T) {
			s := DefaultSettings()
			c.change(&s)
			if err := m.refuse(errs.Invalid, m.settings(s)); err.Field != c.field || err.Hint == "" {
				t.Errorf("field %q, hint %q, want field %q and a hint", err.Field, err.Hint, c.field)
			}
		})
	}
}

// The URLs that Go's parser accepts vary by Go version, and nodes may be built with different versions.
func TestACMEDirectoryURLIsParsedDeterministically(t *testing.T) {
	for address, want := range map[string]bool{
		"https://ca.example.org/dir": true, "https://127.0.0.1:14000/dir": true, "https://ca.example.org:8443/acme/acme/directory?x=1": true,
		"http://ca.example.org/dir": false, "https://ca.example.org:1234567/dir": false, "https://me:pass@ca.example.org/dir": false,
		"https://ca.example.org/%zz": false, "https://": false, "/dir": false,
	} {
		s := DefaultSettings()
		s.ACMEDirectory = address
		if err := s.Validate(Level5); (err == nil) != want {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestAPIDomainCannotBeAProjectDomain(t *testing.T) {
	m := atLevel(t, Level5)
	m.ok(ProjectCreate{Name: "shop", Domains: []string{"shop.org"}})
	s := m.state().Settings()
	s.APIDomain = "shop.org"
	m.refuse(errs.Exists, m.settings(s))
	s.APIDomain = "api.org"
	m.ok(m.settings(s))
	m.refuse(errs.Exists, ProjectCreate{Name: "blog", Domains: []string{"api.org"}})
	m.refuse(errs.Exists, ProjectUpdate{Name: "shop", Domains: &[]string{"api.org"}})
}
