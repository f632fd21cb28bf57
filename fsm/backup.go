package fsm

import (
	"strings"
	"time"
)

// Backup is one that the cluster makes by itself: a file at the place that the settings named.
type Backup struct {
	ID   string `json:"id"`
	Name string `json:"name"` // of the file
	To   string `json:"to"`   // as in the setting backup_to
	// Service is the URL of the S3 service that it goes to; "" for a folder.
	Service string `json:"service,omitempty"`
	// Left are names of files that a node may have left, or may still write, that was given up while it was at work.
	Left []string `json:"left,omitempty"`
	// At is when it was decided, by the clock of the leader that did.
	At    Time        `json:"at"`
	Asked string      `json:"asked,omitempty"` // who asked for it; "" for the schedule
	State BackupState `json:"state"`
	Node  string      `json:"node,omitempty"` // that makes, has made or removes it
	// Attempt counts the nodes' orders for this backup, so that only the latest one counts.
	Attempt uint64 `json:"attempt"`
	Size    int64  `json:"size"`             // bytes; of one that is being made, those written so far
	Digest  string `json:"digest,omitempty"` // of the file
	DoneAt  Time   `json:"done_at,omitzero"`
	Missing int    `json:"missing,omitzero"` // blobs and volumes' data that no node could give
	Lacks   string `json:"lacks,omitempty"`  // says which, and why
	// Failures counts the attempts that failed in a row; Message and Hint are of the last one, at FailedAt.
	Failures int    `json:"failures,omitzero"`
	FailedAt Time   `json:"failed_at,omitzero"`
	Message  string `json:"message,omitempty"`
	Hint     string `json:"hint,omitempty"`
	// Former marks one of the cluster that this one was restored from, or recovered of. It is never removed.
	Former bool `json:"former,omitzero"`
	Indexes
}

// BackupState is how far a backup is.
type BackupState string

// The states of a backup.
const (
	BackupWaiting  BackupState = "waiting"  // for a node that makes it
	BackupRunning  BackupState = "running"  // a node makes it
	BackupFailed   BackupState = "failed"   // the last attempt did; another one follows
	BackupWhole    BackupState = "whole"    // the file is there, and was read back
	BackupRemoving BackupState = "removing" // a node removes the file
)

// Made reports whether the file is there.
func (b *Backup) Made() bool { return b.State == BackupWhole || b.State == BackupRemoving }

// Backup finds a backup by its ID; nil when there is none.
func (s *State) Backup(id string) *Backup { return get[Backup](s, tableBackups, byID, id) }

// Backups visits the backups, the oldest first.
func (s *State) Backups() func(yield func(*Backup) bool) { return all[Backup](s, tableBackups) }

// OpenBackup gives the one backup that is not whole yet, nil when there is none.
func (s *State) OpenBackup() *Backup {
	for b := range s.Backups() {
		if !b.Made() {
			return b
		}
	}
	return nil
}

// BackupHere reports whether a backup is this cluster's, and at the place where the settings have backups go now.
func (s *State) BackupHere(b *Backup) bool {
	settings := s.Settings().BackupSettings
	return !b.Former && b.To == settings.BackupTo && b.Service == s.backupService(settings)
}

// backupService gives the URL of the S3 service that settings have backups go to, "" for a folder.
func (s *State) backupService(of BackupSettings) string {
	if BucketOf(of.BackupTo) == "" {
		return ""
	}
	if of.BackupEndpoint != "" {
		return strings.TrimSuffix(of.BackupEndpoint, "/")
	}
	if c := s.Credential(of.BackupCredential); c != nil {
		return "https://" + c.Server
	}
	return ""
}

// LastBackup gives the newest whole backup at the place that the settings name; nil when there is none.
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

// skewed is how far the clocks of nodes may be apart before a time that lies ahead is taken for wrong.
const skewed = Time(5 * 60 * 1000)

// sunday is when weeks begin in the grid of backup_at: the first one after 1970.
const sunday = Time(3 * 24 * 60 * 60 * 1000)

// NextBackup gives when the next backup is to begin by the schedule, 0 without one. now is that of the node that asks: when the clock of
// another one was wrong, the next backup is not put off for long.
func (s *State) NextBackup(now Time) Time {
	settings, c := s.Settings(), s.Cluster()
	if settings.BackupEvery == 0 || c == nil {
		return 0
	}
	every, last := Time(settings.BackupEvery), s.LastBackup()
	if last != nil && last.At > now+skewed {
		return now
	}
	at := c.Backups.Since
	if last != nil {
		at = last.At
	}
	if settings.BackupAt == "" {
		if last != nil {
			at += every
		}
		return at
	}
	hour, err := time.Parse("15:04", settings.BackupAt)
	if err != nil {
		return at // it is checked before it is committed
	}
	first := sunday + Time(hour.Hour()*60+hour.Minute())*60_000
	return first + ((at-first)/every+1)*every
}

// BackupDue returns the deadline for the next complete backup, including some time to create it; 0 without a schedule.
func (s *State) BackupDue() Time {
	c := s.Cluster()
	if c == nil || c.Backups.Every == 0 {
		return 0
	}
	at := c.Backups.Since
	if last := s.LastCompleteBackup(); last != nil {
		at = max(at, last.DoneAt)
	}
	return at + Time(c.Backups.Every+max(c.Backups.Every/8, 15*60*1000))
}
