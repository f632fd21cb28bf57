package supervisor

import (
	"errors"
	"path"
	"slices"
	"strings"
)

// Programs lists what the supervisor requires beside PostgreSQL's server.
var Programs = []string{"pg_controldata", "pg_basebackup", "pg_rewind", "pg_waldump"}

// CheckContainer returns an error if a container's entrypoint and command, or its environment, cannot be supervised. A node calls it
// before it stops anything. args holds the user's options of the server.
func CheckContainer(command []string, getenv func(string) string) (args []string, err error) {
	i := slices.IndexFunc(command, func(word string) bool { return path.Base(word) == "docker-entrypoint.sh" })
	switch args = command[i+1:]; {
	case !path.IsAbs(getenv("PGDATA")):
		return nil, errors.New("the image does not set PGDATA: use the official PostgreSQL image, or one that is based on it")
	case getenv("POSTGRES_HOST_AUTH_METHOD") == "trust":
		return nil, errors.New("POSTGRES_HOST_AUTH_METHOD=trust is not supported: remove it and set POSTGRES_PASSWORD")
	case getenv("POSTGRES_INITDB_WALDIR") != "":
		return nil, errors.New("POSTGRES_INITDB_WALDIR is not supported: keep the WAL in the data volume")
	case i < 0:
		return nil, errors.New("the entrypoint must be docker-entrypoint.sh: use the official PostgreSQL image, or one that is based on it")
	case len(args) > 0 && args[0] == "postgres":
		return args[1:], nil
	case len(args) == 0 || !strings.HasPrefix(args[0], "-"):
		return nil, errors.New(`the command must be "postgres", followed by its options`)
	}
	return args, nil
}
