package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
)

const recipient = "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq"

// scheduled returns a three-node cluster with daily backups.
func scheduled(t *testing.T) *machine {
	m := three(t)
	m.ok(ClusterLevel{Level: Level7})
	s := m.state().Settings()
	s.BackupSettings = BackupSettings{BackupEvery: 24 * 3_600_000, BackupTo: "/backups", BackupRecipients: []string{recipient}}
	m.ok(m.settings(s))
	return m
}

func at(text string) Time {
	t, err := time.Parse("2006-01-02 15:04", text)
	if err != nil {
		panic(err)
	}
	return Time(t.UnixMilli())
}

func TestBackupLifecycle(t *testing.T) {
	m := scheduled(t)
	m.ok(BackupOrder{ID: nth(1), At: at("2026-12-24 02:30"), Node: "n1", Attempt: 1})
	b := m.state().OpenBackup()
	if b == nil || b.State != BackupRunning || !strings.HasPrefix(b.Name, "kontiki-20261224T023000Z-") || b.To != "/backups" {
		t.Fatalf("it is %+v", b)
	}
	m.refuse(errs.StaleReport, BackupOrder{ID: nth(2), At: 1, Node: "n2", Attempt: 1})
	m.refuse(errs.StaleReport, BackupOrder{ID: nth(1), Node: "n2", Attempt: 1})
	m.refuse(errs.Conflict, BackupForget{ID: nth(1)})
	m.ok(BackupProgress{ID: nth(1), Attempt: 1, Size: 100})
	m.ok(BackupOrder{ID: nth(1), Node: "n2", Attempt: 2}) // n1 was lost
	m.refuse(errs.StaleReport, BackupReport{ID: nth(1), Attempt: 1, At: 5, Size: 7, Digest: digest("a")})
	m.ok(BackupReport{ID: nth(1), Attempt: 2, At: 5, Message: "the disk is full", Hint: "make room"})
	if b := m.state().OpenBackup(); b.State != BackupFailed || b.Failures != 1 || b.Message != "the disk is full" || m.state().LastBackup() != nil {
		t.Errorf("after a failure it is %+v", b)
	}
	m.ok(BackupOrder{ID: nth(1), Node: "n3", Attempt: 3})
	m.refuse(errs.BadCommand, BackupReport{ID: nth(1), Attempt: 3, At: 6})
	m.ok(BackupReport{ID: nth(1), Attempt: 3, At: 6, Size: 7, Digest: digest("a")})
	if last := m.state().LastBackup(); last == nil || last.Node != "n3" || last.Failures != 0 || last.Message != "" || last.DoneAt != 6 || m.state().OpenBackup() != nil {
		t.Errorf("the last one is %+v", last)
	}
	m.refuse(errs.StaleReport, BackupOrder{ID: nth(1), Node: "n3", Attempt: 4})
	m.ok(BackupOrder{ID: nth(1), Node: "n3", Attempt: 4, Remove: true})
	m.ok(BackupReport{ID: nth(1), Attempt: 4, At: 7, Message: "the share is away"})
	if b := m.state().Backup(nth(1)); b.State != BackupWhole || b.Failures != 1 {
		t.Errorf("one that could not be removed is %+v", b)
	}
	m.ok(BackupOrder{ID: nth(1), Node: "n3", Attempt: 5, Remove: true})
	m.ok(BackupReport{ID: nth(1), Attempt: 5, At: 8})
	if m.state().Backup(nth(1)) != nil {
		t.Error("it is still there")
	}
}

// A replaced node may still finish or remove its file, so its successor writes a different one.
func TestReassignedBackupUsesASeparateFile(t *testing.T) {
	m := scheduled(t)
	m.ok(BackupOrder{ID: nth(1), At: at("2026-12-24 02:30"), Node: "n1", Attempt: 1})
	first := m.state().OpenBackup().Name
	m.ok(BackupOrder{ID: nth(1), Node: "n2", Attempt: 2})
	second := m.state().OpenBackup()
	if second.Name == first || !slices.Equal(second.Left, []string{first}) {
		t.Errorf("n2 writes %s, and %v is left", second.Name, second.Left)
	}
	m.ok(BackupReport{ID: nth(1), Attempt: 2, At: 5, Message: "the disk is full"})
	m.ok(BackupOrder{ID: nth(1), Node: "n3", Attempt: 3})
	if b := m.state().OpenBackup(); b.Name != second.Name || len(b.Left) != 1 {
		t.Errorf("n2 has said that it ended, and n3 writes %s; %v is left", b.Name, b.Left)
	}
	for attempt := range uint64(2 * maxLeftovers) {
		m.ok(BackupOrder{ID: nth(1), Node: "n3", Attempt: 4 + attempt})
	}
	if b := m.state().OpenBackup(); len(b.Left) != maxLeftovers || slices.Contains(b.Left, b.Name) {
		t.Errorf("%s is written, and %v is left", b.Name, b.Left)
	}
}

// Another S3 service is a new destination, even with the same bucket name. A backup is due there, and the earlier
// backups are kept.
func TestOtherS3ServiceIsAnotherDestination(t *testing.T) {
	m := scheduled(t)
	credential := CredentialSet{Name: "store", Type: CredentialS3, Server: "s3.example.org", Username: "key", Secret: box("x")}
	m.ok(credential)
	s := m.state().Settings()
	s.BackupTo, s.BackupCredential = "s3://backups", "store"
	m.ok(m.settings(s))
	m.ok(BackupOrder{ID: nth(1), At: 1, Node: "n1", Attempt: 1})
	m.ok(BackupReport{ID: nth(1), Attempt: 1, At: 2, Size: 7, Digest: digest("a")})
	here := func(what string, want bool) {
		t.Helper()
		since := m.state().Cluster().Backups.Since
		if got := m.state().LastBackup() != nil; got != want || !want && m.state().NextBackup(since) != since {
			t.Errorf("%s: the backup counts: %t", what, got)
		}
	}
	here("at once", true)
	credential.Secret = box("y")
	m.ok(credential)
	here("with another secret", true)
	before := m.state().Cluster().Backups.Since
	credential.Server = "s3.example.com"
	m.ok(credential)
	here("with another server", false)
	if since := m.state().Cluster().Backups.Since; since <= before {
		t.Errorf("backups go there since %s, and before since %s", since.Std(), before.Std())
	}
	s.BackupEndpoint = "https://s3.example.org/"
	m.ok(m.settings(s))
	here("with the address of the first", true)
	s.BackupEndpoint = "http://minio.example.org:9000"
	m.ok(m.settings(s))
	here("with another address", false)
}

func TestABackupIsDueOnceNoRecipientCanDecryptTheLastOne(t *testing.T) {
	m := scheduled(t)
	m.ok(ClusterLevel{Level: Level9})
	m.ok(BackupOrder{ID: nth(1), At: 1, Node: "n1", Attempt: 1})
	m.ok(BackupReport{ID: nth(1), Attempt: 1, At: 2, Size: 7, Digest: digest("a")})
	other := strings.ReplaceAll(recipient, "q", "p")
	for _, keys := range [][]string{{recipient}, {other, recipient}, {other}} {
		s := m.state().Settings()
		s.BackupRecipients = keys
		m.ok(m.settings(s))
		if due := m.state().NextBackup(3) <= 3; due == slices.Contains(keys, recipient) {
			t.Errorf("with the recipients %q, a backup is due: %t", keys, due)
		}
	}
}

func TestBackupRequestReturnsTheOneInProgress(t *testing.T) {
	m := three(t)
	m.ok(ClusterLevel{Level: Level7})
	if err := m.refuse(errs.Conflict, BackupAsk{ID: nth(1), At: 1}); !strings.Contains(err.Hint, "kontiki backup key") {
		t.Errorf("without settings it says %v", err.Hint)
	}
	m = scheduled(t)
	ask := func(n int) (b Backup) {
		if err := m.ok(BackupAsk{ID: nth(n), At: 1}).Decode(&b); err != nil {
			t.Fatal(err)
		}
		return b
	}
	if b := ask(1); b.ID != nth(1) || b.State != BackupWaiting {
		t.Errorf("it is %+v", b)
	}
	m.ok(BackupOrder{ID: nth(1), Node: "n1", Attempt: 1})
	s := m.state().Settings()
	s.BackupTo = "/elsewhere"
	m.ok(m.settings(s))
	if b := ask(2); b.ID != nth(1) || b.State != BackupRunning || b.To != "/backups" {
		t.Errorf("while one is made it is %+v", b)
	}
	m.ok(BackupReport{ID: nth(1), Attempt: 1, At: 1, Message: "no"})
	if b := ask(3); b.ID != nth(1) || b.State != BackupWaiting || b.To != "/elsewhere" {
		t.Errorf("after a failure it is %+v", b)
	}
}

// A cluster may be restored from the very backup that its state shows as in progress, and the original cluster may
// still be running.
func TestRestoredClusterKeepsEarlierBackups(t *testing.T) {
	m := scheduled(t)
	m.ok(BackupOrder{ID: nth(1), At: 1, Node: "n1", Attempt: 1})
	m.ok(BackupReport{ID: nth(1), Attempt: 1, At: 2, Size: 7, Digest: digest("a")})
	m.ok(BackupOrder{ID: nth(2), At: 3, Node: "n1", Attempt: 1})
	m.ok(BackupDisown{})
	if b := m.state().Backup(nth(1)); !b.Former || m.state().LastBackup() != nil || m.state().Backup(nth(2)) != nil {
		t.Errorf("there is %+v", b)
	}
	if since := m.state().Cluster().Backups.Since; m.state().NextBackup(since) != since {
		t.Error("the next one is not due at once")
	}
}

func TestWhenTheNextBackupIsDue(t *testing.T) {
	const hour = Millis(3_600_000)
	for _, tt := range []struct {
		every      Millis
		at         string
		last, want string // last is "" for none
	}{
		{24 * hour, "", "", "2026-12-24 12:00"}, // now
		{24 * hour, "", "2026-12-24 11:00", "2026-12-25 11:00"},
		{24 * hour, "02:30", "", "2026-12-25 02:30"},
		{24 * hour, "02:30", "2026-12-24 02:30", "2026-12-25 02:30"},
		{24 * hour, "02:30", "2026-12-24 11:00", "2026-12-25 02:30"},
		{6 * hour, "02:30", "2026-12-24 08:31", "2026-12-24 14:30"},
		{7 * 24 * hour, "02:30", "2026-12-24 08:31", "2026-12-27 02:30"}, // a Sunday
		{24 * hour, "", "2027-12-24 11:00", "2026-12-24 13:00"},          // recorded by a wrong clock, so due at once
		{0, "", "2026-12-24 11:00", "1970-01-01 00:00"},
	} {
		m := three(t)
		m.ok(ClusterLevel{Level: Level7})
		s := m.state().Settings()
		s.BackupSettings = BackupSettings{BackupEvery: tt.every, BackupAt: tt.at, BackupTo: "/backups", BackupRecipients: []string{recipient}}
		c := m.stamp(m.settings(s))
		c.Time = at("2026-12-24 12:00")
		if r := m.send(c); r[0].Err != nil {
			t.Fatal(r[0].Err)
		}
		if tt.last != "" {
			m.ok(BackupOrder{ID: nth(1), At: at(tt.last), Node: "n1", Attempt: 1})
			m.ok(BackupReport{ID: nth(1), Attempt: 1, At: at(tt.last), Size: 7, Digest: digest("a")})
		}
		if got := m.state().NextBackup(at("2026-12-24 13:00")); got != at(tt.want) {
			t.Errorf("every %s at %q after %q it is due at %s, want %s", tt.every.Std(), tt.at, tt.last, got.Std(), tt.want)
		}
		s.BackupTo = "/elsewhere"
		if m.ok(m.settings(s)); tt.last != "" && m.state().NextBackup(m.state().LogTime) > m.state().LogTime {
			t.Errorf("every %s at %q, a new destination waits for the schedule", tt.every.Std(), tt.at)
		}
	}
}

func TestBackupEndpointMayHaveAPathFromLevel8(t *testing.T) {
	for path, ok := range map[string]bool{"/storage/v1/s3": true, "/s3/": true, "/../x": false, "//x": false, "/a?b": false, "/a b": false} {
		s := DefaultSettings()
		s.BackupEndpoint = "https://s3.example.org" + path
		if err := s.Validate(Level8); (err == nil) != ok || s.Validate(Level7) == nil {
			t.Errorf("%s: %v at level 8, %v at level 7", path, err, s.Validate(Level7))
		}
	}
}

func TestSettingsForBackupsAreChecked(t *testing.T) {
	good := BackupSettings{BackupEvery: 86_400_000, BackupAt: "02:30", BackupTo: "s3://backups/kontiki/prod", BackupCredential: "s3", BackupEndpoint: "http://minio:9000", BackupRecipients: []string{recipient}}
	for field, change := range map[string]func(*BackupSettings){
		"":             func(*BackupSettings) {},
		"backup_every": func(s *BackupSettings) { s.BackupEvery = 1000 }, "backup_at": func(s *BackupSettings) { s.BackupAt = "2:30" },
		"backup_keep": func(s *BackupSettings) { s.BackupKeep = -1 }, "backup_to": func(s *BackupSettings) { s.BackupTo = "backups" },
		"backup_endpoint": func(s *BackupSettings) { s.BackupEndpoint = "minio:9000" }, "backup_credential": func(s *BackupSettings) { s.BackupCredential = "" },
		"backup_recipients": func(s *BackupSettings) { s.BackupRecipients = nil },
	} {
		s := DefaultSettings()
		s.BackupSettings = good
		change(&s.BackupSettings)
		err := errs.From(s.Validate(Level7))
		if field == "" && err != nil || field != "" && (err == nil || err.Field != field || err.Hint == "") {
			t.Errorf("%q: %v", field, err)
		}
	}
	for place, ok := range map[string]bool{"/": false, "/mnt/../etc": false, "/mnt//x": false, "/mnt/x/": true, "s3://": false, "s3://UP": false, "s3://abc": true, "s3://abc/": true, "s3://abc/../x": false} {
		if backupPlace(place) != ok {
			t.Errorf("%q is a place: %t", place, !ok)
		}
	}
}

// Backups are still expected if only the schedule is removed, which may be a mistake, but not if the destination is
// removed too.
func TestScheduleIsKeptUntilItsDestinationIsUnset(t *testing.T) {
	m := scheduled(t)
	since := m.state().Cluster().Backups.Since
	s := m.state().Settings()
	s.BackupEvery = 0
	m.ok(m.settings(s))
	if due := m.state().BackupDue(); due != since+27*3_600_000 {
		t.Errorf("without the schedule a backup is due at %s", due.Std())
	}
	s.BackupTo = ""
	m.ok(m.settings(s))
	if m.state().BackupDue() != 0 {
		t.Error("nobody wants backups, and one is due")
	}
}

func TestBackupCredentialCannotBeRemoved(t *testing.T) {
	m := scheduled(t)
	m.ok(CredentialSet{Name: "store", Type: CredentialS3, Server: "s3.example.org", Username: "key", Secret: box("x")})
	s := m.state().Settings()
	s.BackupTo, s.BackupCredential = "s3://backups", "store"
	m.ok(m.settings(s))
	m.refuse(errs.Conflict, CredentialDelete{Name: "store"})
}

func TestAScheduleThatIsDatedAheadDoesNotPostponeTheDeadline(t *testing.T) {
	s := scheduled(t).state()
	since := s.Cluster().Backups.Since
	if now := since - 3_600_000; s.BackupDueAt(now) >= now || s.BackupDueAt(since) != s.BackupDue() {
		t.Errorf("the backup is due at %s", s.BackupDueAt(now).Std())
	}
}

func TestARestoredClusterBacksUpAtOnceAfterItsSettingsChange(t *testing.T) {
	for name, change := range map[string]func(*Settings){
		"":            func(*Settings) {},
		"destination": func(s *Settings) { s.BackupTo = "/elsewhere" },
		"keys":        func(s *Settings) { s.BackupRecipients = []string{strings.Replace(recipient, "qq", "pp", 1)} },
	} {
		m := scheduled(t)
		m.ok(ClusterLevel{Level: Level9})
		settings := m.state().Settings()
		settings.BackupAt = "02:30"
		m.ok(m.settings(settings))
		m.ok(BackupOrder{ID: nth(1), At: 1, Node: "n1", Attempt: 1})
		m.ok(BackupReport{ID: nth(1), Attempt: 1, At: 2, Size: 7, Digest: digest("a")})
		m.ok(BackupDisown{})
		change(&settings)
		m.ok(m.settings(settings))
		if since := m.state().Cluster().Backups.Since; (m.state().NextBackup(since) == since) != (name != "") {
			t.Errorf("change %q: the next backup is at %d, and the schedule began at %d", name, m.state().NextBackup(since), since)
		}
	}
}
