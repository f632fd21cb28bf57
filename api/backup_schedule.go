package api

import "kontiki/fsm"

// Backups is the response to GET /api/backups: the cluster's scheduled backups, newest first.
type Backups struct {
	Items []fsm.Backup `json:"items"`
	BackupSummary
}

// BackupSummary is the status of the scheduled backups.
type BackupSummary struct {
	Every fsm.Millis `json:"every,omitzero"` // backup interval; 0 if there is no schedule
	To    string     `json:"to,omitempty"`
	// Last is the newest finished backup at the configured destination, or null.
	Last *fsm.Backup `json:"last"`
	Next fsm.Time    `json:"next,omitzero"` // start time of the next scheduled backup
}

// SummariseBackups returns the summary as of now.
func SummariseBackups(s *fsm.State, now fsm.Time) BackupSummary {
	settings := s.Settings()
	return BackupSummary{Every: settings.BackupEvery, To: settings.BackupTo, Last: s.LastBackup(), Next: s.NextBackup(now)}
}
