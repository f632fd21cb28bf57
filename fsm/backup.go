package fsm

import (
	"math"
	"slices"
	"strings"
	"time"

	"kontiki/internal/base/feature"
)

// Backup is a backup file that the cluster creates itself, at the configured destination.
type Backup struct {
	ID   string `json:"id"`
	Name string `json:"name"` // file name
	To   string `json:"to"`   // destination, in the format of the backup_to setting
	// Service is the URL of the destination's S3 service; "" for a directory.
	Service string `json:"service,omitempty"`
	// Left lists the file names of abandoned attempts. The nodes that made those attempts may have left the files behind, or
	// may still be writing them.
	Left []string `json:"left,omitempty"`
	// At is when the backup was scheduled, by the clock of the leader at the time.
	At    Time        `json:"at"`
	Asked string      `json:"asked,omitempty"` // who requested the backup; "" for a scheduled backup
	State BackupState `json:"state"`
	Node  string      `json:"node,omitempty"` // the node assigned to create or remove the file
	// Attempt is incremented each time the backup is assigned to a node. Only reports for the latest attempt
	// are accepted.
	Attempt uint64 `json:"attempt"`
	Size    int64  `json:"size"`             // file size in bytes, or the bytes written so far while the backup is running
	Digest  string `json:"digest,omitempty"` // checksum of the file
	DoneAt  Time   `json:"done_at,omitzero"`
	Missing int    `json:"missing,omitzero"` // number of blobs and volumes that no node could provide
	Lacks   string `json:"lacks,omitempty"`  // which blobs and volumes are missing, and why
	// Failures counts consecutive failed attempts. FailedAt, Message and Hint describe the last one.
	Failures int    `json:"failures,omitzero"`
	FailedAt Time   `json:"failed_at,omitzero"`
	Message  string `json:"message,omitempty"`
	Hint     string `json:"hint,omitempty"`
	// SnapshotsTo is the setting that a restore of the backup would read snapshots from.
	SnapshotsTo string `json:"-" cbor:"snapshots_to,omitempty" level:"9,optional"`
	Generation  string `json:"-" cbor:"generation,omitempty" level:"9,optional"` // see Cluster.Generation
	// SnapshotsService is the URL of the S3 service of SnapshotsTo.
	SnapshotsService string `json:"-" cbor:"snapshots_service,omitempty" level:"9,optional"`
	// Recipients are the public keys for which the backup is encrypted. They are unknown below Level9.
	Recipients []string `json:"-" cbor:"recipients,omitempty" level:"9,optional"`
	// Volumes describes the volumes of which this is the newest backup.
	Volumes []BackupVolume `json:"-" cbor:"volumes,omitempty" level:"9,optional"`
	// Shrunk lists the volumes that lost most of their content after this backup. Retention then keeps this one for 30 days.
	Shrunk []BackupShrink `json:"shrunk,omitempty" level:"9,optional"`
	// HeldFor names a deleted project of which this is the last backup. Retention keeps it until the cluster's uptime is HeldUntil.
	HeldFor   string `json:"held_for,omitempty" level:"9,optional"`
	HeldUntil Millis `json:"-" cbor:"held_until,omitempty" level:"9,optional"`
	// Former marks a backup of the cluster that this cluster was restored or recovered from. Such a backup is never
	// removed.
	Former bool `json:"former,omitzero"`
	Indexes
}

// BackupState is the status of a backup.
type BackupState string

// The states of a backup.
const (
	BackupWaiting  BackupState = "waiting"  // waiting to be assigned to a node
	BackupRunning  BackupState = "running"  // a node is creating the backup
	BackupFailed   BackupState = "failed"   // the last attempt failed; it will be retried
	BackupWhole    BackupState = "whole"    // complete, and verified by reading it back
	BackupRemoving BackupState = "removing" // a node is removing the file
)

// Made reports whether the backup file is complete and has not been removed yet.
func (b *Backup) Made() bool { return b.State == BackupWhole || b.State == BackupRemoving }

// Backup returns the backup with the given ID, or nil.
func (s *State) Backup(id string) *Backup { return get[Backup](s, tableBackups, byID, id) }

// Backups iterates over the backups, oldest first.
func (s *State) Backups() func(yield func(*Backup) bool) { return all[Backup](s, tableBackups) }

// OpenBackup returns the unfinished backup, or nil. There is at most one.
func (s *State) OpenBackup() *Backup {
	for b := range s.Backups() {
		if !b.Made() {
			return b
		}
	}
	return nil
}

// BackupHere reports whether a backup belongs to this cluster and is at the currently configured destination.
func (s *State) BackupHere(b *Backup) bool {
	settings := s.Settings().BackupSettings
	return !b.Former && b.To == settings.BackupTo && b.Service == s.backupService(settings)
}

// backupService returns the URL of the S3 service in the settings, or "" if the destination is a directory.
func (s *State) backupService(of BackupSettings) string {
	if BucketOf(of.BackupTo) == "" {
		return ""
	}
	return s.s3Endpoint(of)
}

func (s *State) s3Endpoint(of BackupSettings) string {
	if of.BackupEndpoint != "" {
		return strings.TrimSuffix(of.BackupEndpoint, "/")
	}
	if c := s.Credential(of.BackupCredential); c != nil {
		return "https://" + c.Server
	}
	return ""
}

// LastBackup returns the newest finished backup at the configured destination, or nil.
func (s *State) LastBackup() *Backup { return s.lastBackup(true) }

// LastCompleteBackup is like LastBackup but skips backups that lack requested content.
func (s *State) LastCompleteBackup() *Backup { return s.lastBackup(false) }

func (s *State) lastBackup(incomplete bool) *Backup {
	var last *Backup
	for b := range s.Backups() {
		if b.State == BackupWhole && s.BackupHere(b) && (incomplete || b.Missing == 0) && (last == nil || b.CreateIndex > last.CreateIndex) {
			last = b
		}
	}
	return last
}

// sunday is the first Sunday of 1970. With backup_at, backups start at that time of day on this date plus a multiple of
// the backup interval.
const sunday = Time(3 * 24 * 60 * 60 * 1000)

// NextBackup returns when the next scheduled backup starts, or 0 if there is no schedule. now is the caller's time. If the
// last backup is dated too far after now, the clock that dated it is assumed to be wrong, and the next backup starts
// immediately.
func (s *State) NextBackup(now Time) Time {
	settings, c := s.Settings(), s.Cluster()
	if settings.BackupEvery == 0 || c == nil {
		return 0
	}
	every, last := Time(settings.BackupEvery), s.LastBackup()
	at := c.Backups.Since
	if last != nil {
		at = last.At
	}
	if at.Ahead(now) {
		return now
	}
	if last != nil && s.Has(feature.Recovery) && settings.SnapshotsTo != "" &&
		(last.SnapshotsTo != settings.SnapshotsTo || last.Generation != c.Generation || last.SnapshotsService != s.S3Endpoint()) {
		return at // a restore of the last backup would not find the newer snapshots
	}
	if last != nil && last.lacksRecipients(settings.BackupSettings) {
		return at // the key may have been replaced because it was lost
	}
	if last != nil && last.Made() && BucketOf(last.To) == "" && s.Node(last.Node) == nil {
		return at // unless the directory is a share, the backup has left with its node
	}
	// A new destination gets a backup at once, because the snapshots that go there cannot be decrypted without one.
	if settings.BackupAt == "" || last == nil && s.backupsMoved() {
		if last != nil {
			at += every
		}
		return at
	}
	hour, err := time.Parse("15:04", settings.BackupAt)
	if err != nil {
		return at // the value is validated before it is committed
	}
	first := sunday + Time(hour.Hour()*60+hour.Minute())*60_000
	return first + ((at-first)/every+1)*every
}

// lacksRecipients reports whether none of the configured keys can decrypt b.
func (b *Backup) lacksRecipients(settings BackupSettings) bool {
	return len(b.Recipients) > 0 && !slices.ContainsFunc(settings.BackupRecipients, func(key string) bool { return slices.Contains(b.Recipients, key) })
}

// backupsMoved reports whether a cluster without a LastBackup has one from before a change of its settings. The newest backup may
// also be that of the cluster which it was restored from.
func (s *State) backupsMoved() bool {
	var newest *Backup
	for b := range s.Backups() {
		if b.State == BackupWhole && (newest == nil || b.CreateIndex > newest.CreateIndex) {
			newest = b
		}
	}
	if newest == nil || !newest.Former {
		return newest != nil
	}
	settings := s.Settings()
	return newest.To != settings.BackupTo || newest.Service != s.backupService(settings.BackupSettings) || newest.lacksRecipients(settings.BackupSettings) ||
		settings.SnapshotsTo != "" && (newest.SnapshotsTo != settings.SnapshotsTo || newest.SnapshotsService != s.S3Endpoint())
}

// BackupDue returns the deadline for the next complete backup. The deadline includes a grace period for creating the backup.
// BackupDue returns 0 if there is no schedule.
func (s *State) BackupDue() Time { return s.BackupDueAt(math.MaxInt64 - skewed) }

// BackupDueAt is like BackupDue, but ignores the times that a wrong clock has dated ahead of now. If that leaves none, the backup is overdue.
func (s *State) BackupDueAt(now Time) Time {
	c := s.Cluster()
	if c == nil || c.Backups.Every == 0 {
		return 0
	}
	times := []Time{c.Backups.Since}
	if last := s.LastCompleteBackup(); last != nil {
		times = append(times, last.At, last.DoneAt) // two nodes have dated these
	}
	if times = slices.DeleteFunc(times, func(t Time) bool { return t.Ahead(now) }); len(times) == 0 {
		return now - 1
	}
	return slices.Max(times) + Time(c.Backups.Every+max(c.Backups.Every/8, 15*60*1000))
}
