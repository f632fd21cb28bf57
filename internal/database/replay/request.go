// Package replay runs PostgreSQL on a staged copy of a volume, in a helper container of the user's image: to roll a base forward to
// a point in time, or to let a user query the result. See docs/design/wal.md.
package replay

import (
	"encoding/json"
)

// Command is the hidden command of Kontiki's binary that calls Run.
const Command = "pg-replay"

// SpoolDir is the directory beside the volume that has the WAL. No volume can have this name.
const SpoolDir = "_wal"

// Request says what to do with a staged volume.
type Request struct {
	Volume string `json:"volume"`

	// Inspect runs psql with the arguments Args, instead of a recovery.
	Inspect bool     `json:"inspect,omitempty"`
	Args    []string `json:"args,omitempty"`

	Position uint64 `json:"position,omitempty"` // where the base becomes consistent
	Time     int64  `json:"time,omitempty"`     // the target, in Unix milliseconds
	Clone    bool   `json:"clone,omitempty"`    // see fsm.PointInTime
	Rename   string `json:"rename,omitempty"`   // the name of the recovered volume
}

// CommandLine returns the arguments for Kontiki's binary. root is the directory that has the volume.
func (r Request) CommandLine(root string) []string {
	text, _ := json.Marshal(r) // the type has nothing that cannot be encoded
	return []string{Command, root, string(text)}
}

// ExitKilled is the command's exit code if it or PostgreSQL was killed. Another attempt may succeed.
const ExitKilled = 137
