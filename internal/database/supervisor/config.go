// Package supervisor runs PostgreSQL as the first process of a container of the user's unmodified image.
//
// It initializes the data with the image's entrypoint, and keeps passwords in line with the environment. As a member
// of a replicated service, it also carries out the orders of package failover.
package supervisor

// Command is the hidden command of Kontiki's binary that runs Main. Its first argument is one of the actions:
//
//	run ENTRYPOINT... COMMAND...   supervise the image's entrypoint and command
//	health                         exit with 0 if the supervisor in this container is healthy
//	release PGDATA                 call Release
//	release-copy PGDATA            call ReleaseCopy
const Command = "pg-supervisor"

// WALAction is the action that PostgreSQL runs as its archive_command and restore_command; see spool.Run.
const WALAction = "wal"

// The defaults of a supervised container.
const (
	// StateDir is where the supervisor's own volume is mounted.
	StateDir = "/var/lib/kontiki-postgres"
	// Port is the TCP port of the supervisor's API, on all addresses.
	Port = 5431
)

// The environment variables that configure a supervisor. It also reads the image's PGDATA and POSTGRES_* variables,
// and fsm.DatabaseUserVariable and its companions.
const (
	// ModeVariable is required, and holds an fsm.PostgresMode.
	ModeVariable = "KONTIKI_POSTGRES_MODE"
	// TokenVariable is required, and holds the bearer token of the API.
	TokenVariable = "KONTIKI_POSTGRES_TOKEN"
	// StopGraceVariable holds the time between the stop signal and SIGKILL, such as "10s", which is the default.
	StopGraceVariable = "KONTIKI_POSTGRES_STOP_GRACE"
	// StateDirVariable overrides StateDir.
	StateDirVariable = "KONTIKI_POSTGRES_STATE"
)
