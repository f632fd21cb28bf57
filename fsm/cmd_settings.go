package fsm

import (
	"cmp"

	"kontiki/errs"
)

// SettingsPut replaces the cluster's settings with a modified copy of those at index From. It fails with a conflict if
// they have changed since, so that no acknowledged change is lost. Its result is the new effective settings.
type SettingsPut struct {
	From     uint64   `cbor:"from"` // ModifyIndex of the cluster object that the settings were read from
	Settings Settings `cbor:"settings"`
}

// Kind implements Body.
func (SettingsPut) Kind() Kind { return "settings.put" }

func init() { register(true, applySettingsPut, func(SettingsPut) string { return "settings" }) }

// Validate checks the settings for a cluster at the given level. It returns an Invalid error that names the field.
func (s Settings) Validate(level Level) error {
	bad := func(field, hint string) error {
		return errs.New(errs.Invalid, "invalid value for setting %s", field).WithField(field).WithHint("%s", hint)
	}
	switch {
	case CheckDomain(s.BaseDomain) != nil:
		return bad("base_domain", "use a host name such as apps.example.org")
	case s.NodeAway < 1000:
		return bad("node_away", "use 1s or more")
	case s.NodeLost < s.NodeAway:
		return bad("node_lost", "use at least the value of node_away")
	case s.Stuck < 1000:
		return bad("stuck", "use 1s or more")
	case s.MaxAttempts < 1 || s.MaxAttempts > 100:
		return bad("max_attempts", "use a number from 1 to 100")
	case s.RetryBackoff < 1:
		return bad("retry_backoff", "use a positive duration")
	case s.Builds < 1:
		return bad("builds", "use 1 or more")
	case s.Keep < 1:
		return bad("keep", "use 1 or more")
	case s.Queue != "latest" && s.Queue != "all":
		return bad("queue", `use "latest" or "all"`)
	}
	const tooLong = "use a duration of at most 720h"
	switch {
	case s.NodeLost > Longest: // this also bounds node_away
		return bad("node_lost", tooLong)
	case s.Stuck > Longest:
		return bad("stuck", tooLong)
	case s.RetryBackoff > Longest:
		return bad("retry_backoff", tooLong)
	case s.WantedIdle < 10_000 || s.WantedIdle > Longest:
		return bad("wanted_idle", "use a duration from 10s to 720h; to turn off on-demand starts, set on_demand=off")
	case s.OnDemand != "on" && s.OnDemand != "off":
		return bad("on_demand", `use "on" or "off"`)
	case s.KeepLogs < 0 || s.KeepLogs > Longest:
		return bad("keep_logs", "use a duration from 0 to 720h")
	case s.Sources.Limit < 1<<20 || s.Sources.Limit > 64<<30:
		return bad("sources.limit", "use a size from 1048576 (1 MiB) to 68719476736 (64 GiB)")
	}
	if err := s.validatePasses(bad); err != nil {
		return err
	}
	if err := s.HTTPSSettings.validate(s.BaseDomain, bad); err != nil {
		return err
	}
	if err := cmp.Or(s.Alerts.validate(bad), s.MailSettings.validate(bad), s.BackupSettings.validate(bad)); err != nil {
		return err
	}
	if err := validatePhases("deadlines", s.Deadlines, level, bad); err != nil {
		return err
	}
	return validatePhases("stuck_phases", s.StuckPhases, level, bad)
}

func (s Settings) validatePasses(bad func(field, hint string) error) error {
	if s.FullPass < 1000 || s.FullPass > Longest {
		return bad("full_pass", "use a duration from 1s to 720h")
	}
	if s.DeepPass < s.FullPass || s.DeepPass > Longest {
		return bad("deep_pass", "use a duration from the value of full_pass to 720h")
	}
	return nil
}

// validatePhases validates a map of durations by phase.
func validatePhases(field string, of map[Phase]Millis, level Level, bad func(field, hint string) error) error {
	known := 0
	for _, p := range level.Phases() {
		m, ok := of[p]
		if ok && (m < 1000 || m > Longest) {
			return bad(field+"."+string(p), "use a duration from 1s to 720h")
		}
		if ok {
			known++
		}
	}
	if known < len(of) {
		return bad(field, "use phase names as keys, such as building")
	}
	return nil
}

// StuckAfter returns how long a deployment may go without progress or a heartbeat in the phase.
func (s Settings) StuckAfter(p Phase) Millis {
	if m, ok := s.StuckPhases[p]; ok {
		return m
	}
	return s.Stuck
}

// complete fills in defaults for settings that the version which stored them did not have. It detects those by a zero
// limit, which is never a valid value.
func (s Settings) complete() Settings {
	if s.Sources.Limit == 0 {
		d := DefaultSettings()
		s.Sources.Limit, s.KeepLogs = d.Sources.Limit, d.KeepLogs
	}
	if s.FullPass == 0 {
		s.FullPass = DefaultSettings().FullPass
	}
	if s.DeepPass == 0 {
		s.DeepPass = max(DefaultSettings().DeepPass, s.FullPass)
	}
	if s.WantedIdle == 0 {
		s.WantedIdle = DefaultSettings().WantedIdle
	}
	if s.OnDemand == "" {
		s.OnDemand = DefaultSettings().OnDemand
	}
	return s
}

func applySettingsPut(t *tx, _ Command, b SettingsPut) (any, error) {
	b.Settings = b.Settings.complete()
	if err := b.Settings.Validate(t.level()); err != nil {
		return nil, err
	}
	old := t.state().Cluster()
	if old == nil {
		return nil, notFound("cluster", "")
	}
	if b.From != old.ModifyIndex {
		return nil, errs.New(errs.Conflict, "the settings were changed at log index %d, after you read them at index %d", old.ModifyIndex, b.From).
			WithHint("read them again and repeat the change with a new Idempotency-Key")
	}
	if err := t.state().checkPoolChange(b.Settings.NetworkPool); err != nil {
		return nil, err
	}
	c := *old
	if t.level() >= Level5 {
		if err := t.state().checkOwnHosts(b.Settings, old.Settings); err != nil {
			return nil, err
		}
	}
	if t.level() >= Level5 && b.Settings.BaseDomain != old.Settings.BaseDomain {
		c.FormerBases = formerBases(old, b.Settings.BaseDomain, t.now)
	}
	if now := b.Settings; now.ACMEDirectory != old.Settings.ACMEDirectory || now.ACMEEmail != old.Settings.ACMEEmail || now.ACMECredential != old.Settings.ACMECredential {
		c.ACMEPause = nil // the pause applied to a different account or CA
	}
	was, now := old.Settings.BackupSettings, b.Settings.BackupSettings
	c.reschedule(was, now, t.state().backupService(was) != t.state().backupService(now), t.now)
	c.Settings = b.Settings
	put(t, tableCluster, &c, &c.Indexes)
	inForce := c.Settings
	if t.level() >= Level6 {
		inForce.Alerts = inForce.Alerts.complete()
	}
	return inForce, nil
}
