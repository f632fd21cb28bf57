package api

import (
	"strings"

	"kontiki/fsm"
)

// Kinds of alerts about the WAL archive of a project's databases.
const (
	AlertWALFailing          = "wal_archive_failing"   // WAL does not reach a node or S3
	AlertWALGap              = "wal_gap"               // WAL was dropped
	AlertWALReplayIncomplete = "wal_replay_incomplete" // a restore has left out archived commits
)

// DatabaseStatus describes one database in detail.
type DatabaseStatus struct {
	Database Database `json:"database"`
	// Replication is nil unless the database has members.
	Replication *Replication `json:"replication,omitempty"`
	// Recovery is nil unless the database is a supervised PostgreSQL server.
	Recovery *DatabaseRecovery `json:"recovery,omitempty"`
	// Recovered lists the snapshots that hold the database as it was at an earlier time, oldest first.
	Recovered []fsm.VolumeSnapshot `json:"recovered"`
}

// DatabaseRecovery describes the times to which a database can be recovered.
type DatabaseRecovery struct {
	Ranges   []TimeRange `json:"ranges"` // oldest first, including their ends
	Gaps     []TimeRange `json:"gaps"`   // the times between them
	Copies   []WALCopy   `json:"copies"`
	Warnings []string    `json:"warnings,omitempty"`
}

// TimeRange is a period of time, by a database's clock.
type TimeRange struct {
	From  fsm.Time `json:"from"`
	Until fsm.Time `json:"until"`
}

// WALCopy describes a database's WAL on one node or in S3.
type WALCopy struct {
	Location string   `json:"location"` // such as "node n1" or "S3"
	Files    int      `json:"files"`
	Until    fsm.Time `json:"until"`           // the latest commit that it has
	Error    string   `json:"error,omitempty"` // why it cannot be listed
}

// RecoverDatabase is the request to create a snapshot of a database as it was at an earlier time.
type RecoverDatabase struct {
	At fsm.Time `json:"at,omitzero"` // default: the present, which requires a running database
	// Clone prepares the snapshot for another database, into which it can then be restored.
	Clone *CloneTarget `json:"clone,omitempty"`
}

// CloneTarget names the database that is to receive a clone. The caller needs the operator role on its project.
type CloneTarget struct {
	Project string `json:"project"`
	Service string `json:"service,omitempty"` // default: the project's only PostgreSQL database
	Preview uint64 `json:"preview,omitempty"` // number of a preview deployment of that project
}

// RecoverCommitsHint says how to recover the archived commits that a failover or a restore has left out. until is the time of the
// last one, or 0 if that is unknown.
func RecoverCommitsHint(project, service string, until fsm.Time) string {
	name := strings.TrimSpace(project + " " + service)
	const discards = "to recover the later commits and discard what the database has written since, "
	if until == 0 {
		return discards + "make the missing WAL available, find the end of the previous range with `kontiki db status " + name +
			"`, and run: kontiki db restore " + name + " --at TIME --switch"
	}
	return discards + "fix the cause and run: kontiki db restore " + name + " --at " + until.Std().UTC().Format("2006-01-02T15:04:05.000Z") + " --switch"
}
