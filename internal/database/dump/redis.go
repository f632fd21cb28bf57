package dump

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// redis imports into Redis or Valkey without a restart, which would load the append-only file instead of the dump. A temporary server
// loads the dump, and the live server replicates it once and then rewrites its own files.
type redis struct{ Server }

func (redis) accepts(f format) bool { return f == redisRDB }

func (r redis) inspect(ctx context.Context) (contents, error) {
	return r.count(ctx, step{name: "count", what: "inspect the database"})
}

func (r redis) load(ctx context.Context, f *file) (contents, error) {
	loaded, err := r.count(ctx, step{name: "load", what: "load the dump", input: copyFrom(f)})
	if err != nil {
		return loaded, err
	}
	// The switch cannot be canceled, and writes the data twice: as it arrives, and in the server's own format.
	var size, free, total, blockSize int64
	figures, _ := r.query(ctx, step{name: "need"}) // an image without stat imports unchecked
	if _, err := fmt.Sscan(figures, &size, &free, &total, &blockSize); err != nil {
		return loaded, nil
	}
	return loaded, checkReserve(free*blockSize-2*size, total*blockSize)
}

func (r redis) activate(ctx context.Context) error {
	return r.run(ctx, step{name: "switch", what: "switch to the imported data", finish: true, env: []string{"KONTIKI_IMPORT_PASSWORD=" + rand.Text()}})
}

// SaveRedis makes a Redis or Valkey server write its dump file, if it has save points, unsaved changes and no append-only file. Its
// clients wait meanwhile, unless the server uses more than maxBytes of memory and that is not 0. After an error, unsaved reports
// whether the server depends on that file, or hangs; it is false if the client cannot connect.
func (s Server) SaveRedis(ctx context.Context, maxBytes int) (unsaved bool, err error) {
	out, err := s.query(ctx, step{name: "save", args: []string{strconv.Itoa(maxBytes)}, what: "write the current data to disk"})
	return err != nil && (out != "" || errors.Is(ctx.Err(), context.DeadlineExceeded) || strings.Contains(err.Error(), "BUSY")), err
}

// IgnoredKeys returns the number of keys in the dump file of a Redis or Valkey server that has just started without them, as it does if
// appendonly was turned on while it was stopped. Such a server no longer overwrites that file afterwards.
func (s Server) IgnoredKeys(ctx context.Context) (keys int, err error) {
	out, err := s.query(ctx, step{name: "ignored", what: "compare the server with its dump file"})
	if out = strings.TrimSpace(out); err != nil || out == "" {
		return 0, err
	}
	return strconv.Atoi(out)
}

var (
	shellWord     = regexp.MustCompile(`"[^"]*"|'[^']*'|[^\s;]+`)
	shellVariable = regexp.MustCompile(`^\$\{?([A-Za-z_]\w*)\}?$`)
)

// redisVariables passes the script the password and port in a container's command. The server erases its arguments, so the
// script cannot find them itself.
func redisVariables(command []string) (env []string) {
	shell := slices.Index(command, "-c")
	if shell >= 0 {
		command = shellWord.FindAllString(strings.Join(command[shell+1:], " "), -1)
	}
	for _, option := range [][2]string{{"--requirepass", "KONTIKI_REDIS_PASSWORD"}, {"--port", "KONTIKI_REDIS_PORT"}} {
		i := slices.Index(command, option[0])
		if i < 0 || i+1 == len(command) {
			continue
		}
		name, value := option[1], command[i+1]
		if shell >= 0 {
			if m := shellVariable.FindStringSubmatch(strings.Trim(value, `"`)); m != nil {
				name, value = name+"_VARIABLE", m[1]
			} else if value = strings.Trim(value, `"'`); strings.HasPrefix(value, "$(") {
				continue
			}
		}
		env = append(env, name+"="+value)
	}
	return env
}
