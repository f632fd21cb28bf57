package fsm

import (
	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// SettingsPut replaces the cluster's settings with a modified copy of the settings read at index From. It fails with a
// conflict if the settings have changed since then, so that no acknowledged change is lost. Its result is the new
// effective settings.
type SettingsPut struct {
	From     uint64   `cbor:"from"` // ModifyIndex of the cluster object that the settings were read from
	Settings Settings `cbor:"settings"`
}

// Kind implements Body.
func (SettingsPut) Kind() Kind { return "settings.put" }

func init() { register(true, applySettingsPut, func(SettingsPut) string { return "settings" }) }

func applySettingsPut(t *tx, cmd Command, b SettingsPut) (any, error) {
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
			WithHint("get the current settings and retry with a new Idempotency-Key")
	}
	if err := t.state().checkPoolChange(b.Settings.NetworkPool); err != nil {
		return nil, err
	}
	c := *old
	if t.has(feature.HTTPS) {
		if err := t.state().checkOwnHosts(b.Settings, old.Settings); err != nil {
			return nil, err
		}
	}
	if t.has(feature.HTTPS) && b.Settings.BaseDomain != old.Settings.BaseDomain {
		c.FormerBases = formerBases(old, b.Settings.BaseDomain, t.now)
	}
	if now := b.Settings; now.ACMEDirectory != old.Settings.ACMEDirectory || now.ACMEEmail != old.Settings.ACMEEmail || now.ACMECredential != old.Settings.ACMECredential {
		c.ACMEPause = nil // the pause applied to a different account or CA
	}
	if former := old.Settings.DirectoryURL(); t.has(feature.CASwitch) && b.Settings.DirectoryURL() != former {
		t.switchCA(former)
	}
	if t.has(feature.WildcardDomains) && b.Settings.DNSCredential != old.Settings.DNSCredential {
		t.retryWildcards()
	}
	was, now := old.Settings.BackupSettings, b.Settings.BackupSettings
	c.reschedule(was, now, t.state().backupService(was) != t.state().backupService(now), t.now)
	if now.SnapshotsTo != "" && c.Generation == "" {
		c.Generation = t.newGeneration(cmd)
	}
	c.Settings = b.Settings
	put(t, tableCluster, &c, &c.Indexes)
	inForce := c.Settings
	if t.has(feature.Alerts) {
		inForce.Alerts = inForce.Alerts.complete()
	}
	return inForce, nil
}
