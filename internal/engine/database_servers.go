package engine

import (
	"path"
	"slices"

	"kontiki/fsm"
)

var serverPrograms = map[fsm.DatabaseEngine][]string{
	fsm.EnginePostgres: {"postgres", "postmaster"},
	fsm.EngineMariaDB:  {"mariadbd", "mysqld"},
	fsm.EngineRedis:    {"redis-server", "valkey-server"},
}

// IsServer reports whether a program is the server of a database engine.
func IsServer(kind fsm.DatabaseEngine, program string) bool {
	return slices.Contains(serverPrograms[kind], path.Base(program))
}
