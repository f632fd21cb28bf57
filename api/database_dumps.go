package api

import (
	"fmt"

	"kontiki/fsm"
)

// DatabaseOptions configures a session that opens a database's shell, dumps it or imports into it.
type DatabaseOptions struct {
	// Database selects one of a PostgreSQL or MariaDB server's databases; "" for the one that the service's variables name.
	Database string `json:"database,omitempty"`
	// Replace confirms that an import replaces existing data. Without it, such an import fails with errs.Conflict and the field
	// "replace", before any of the dump is read.
	Replace bool `json:"replace,omitempty"`
	// NoSnapshot skips the snapshot that an import takes before it replaces data.
	NoSnapshot bool `json:"no_snapshot,omitempty"`
	// Snapshot is the number of the snapshot to inspect.
	Snapshot uint64 `json:"snapshot,omitempty"`
}

// DatabaseImport is the result of an import, which its session writes to stdout.
type DatabaseImport struct {
	Engine fsm.DatabaseEngine `json:"engine"`
	Format string             `json:"format"` // a description for people
	Count  int64              `json:"count"`  // the number of tables, or of keys in Redis
	// Snapshot is the number of the snapshot that has the replaced data, or 0.
	Snapshot uint64 `json:"snapshot,omitempty"`
	// Volumes lists the database's volumes, if there is a snapshot. It also has the project's other volumes on that node.
	Volumes []string `json:"volumes,omitempty"`
}

// ImportSnapshotNotice starts the line on an import's stderr that names the snapshot of the previous data and how to restore it. The
// line is sent before the switch, because the connection may not outlast it.
const ImportSnapshotNotice = "Saved the current data in snapshot "

// CountContents returns a text such as "3 tables" or "1 key".
func CountContents(engine fsm.DatabaseEngine, n int64) string {
	unit := "table"
	if engine == fsm.EngineRedis {
		unit = "key"
	}
	if n != 1 {
		unit += "s"
	}
	return fmt.Sprint(n, " ", unit)
}
