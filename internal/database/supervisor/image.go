//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kontiki/fsm"
)

// oldestMajor is the oldest supported major version of PostgreSQL.
const oldestMajor = 15

// image describes the container's PostgreSQL installation.
type image struct {
	mode  fsm.PostgresMode
	token string
	grace time.Duration

	command  []string // the image's entrypoint and command
	env      []string // for command
	args     []string // the user's options of the server
	bin      string   // the directory of PostgreSQL's programs
	major    int
	platform string

	data   string // PGDATA
	volume string // the supervisor's volume
	dir    string // the supervisor's private directory in it

	superuser string
}

// refusal is an error that only the user can fix.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// clientVariables would redirect or alter the connections of the supervisor, its tools and a standby's receiver.
var clientVariables = []string{"PGHOST", "PGHOSTADDR", "PGUSER", "PGPASSWORD", "PGPASSFILE", "PGDATABASE", "PGSERVICE", "PGOPTIONS", "PGAPPNAME",
	"PGSSLMODE", "PGREQUIRESSL", "PGSSLNEGOTIATION", "PGCHANNELBINDING", "PGTARGETSESSIONATTRS"}

func withoutVariables(env []string, names ...string) []string {
	return slices.DeleteFunc(env, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(names, name)
	})
}

// inspect checks the image and the environment, prepares the directories, and drops root privileges.
func inspect(command []string, c *children) (*image, error) {
	m := &image{mode: fsm.PostgresMode(os.Getenv(ModeVariable)), token: os.Getenv(TokenVariable), data: os.Getenv("PGDATA"),
		volume: cmp.Or(os.Getenv(StateDirVariable), StateDir)}
	m.dir = filepath.Join(m.volume, "supervisor")
	var err error
	if m.grace, err = time.ParseDuration(cmp.Or(os.Getenv(StopGraceVariable), "10s")); err != nil {
		return nil, fmt.Errorf("%s: %w", StopGraceVariable, err)
	}
	if m.token == "" || m.mode != fsm.PostgresArchived && m.mode != fsm.PostgresReplicated {
		return nil, fmt.Errorf("%s and %s are required", ModeVariable, TokenVariable)
	}
	if m.args, err = CheckContainer(command, os.Getenv); err != nil {
		return nil, err
	}
	if err := errors.Join(m.findEntrypoint(command), m.findPrograms(c), readSecretFiles()); err != nil {
		return nil, err
	}
	m.superuser = cmp.Or(os.Getenv("POSTGRES_USER"), "postgres")
	if os.Getenv(fsm.DatabaseUserVariable) == m.superuser {
		return nil, fmt.Errorf("%s must not name the superuser %q", fsm.DatabaseUserVariable, m.superuser)
	}
	if err := m.dropRoot(); err != nil {
		return nil, fmt.Errorf("prepare the data directory: %w", err)
	}
	m.env = withoutVariables(os.Environ(), TokenVariable)
	for _, name := range append(clientVariables, TokenVariable) {
		_ = os.Unsetenv(name) // cannot fail on Linux
	}
	return m, m.lock()
}

func (m *image) findEntrypoint(command []string) error {
	path, err := exec.LookPath(command[0])
	m.command = append([]string{path}, command[1:]...)
	return err
}

var versionOutput = regexp.MustCompile(`\(PostgreSQL\) (\d+)`)

func (m *image) findPrograms(c *children) error {
	path, err := exec.LookPath("postgres")
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return fmt.Errorf("the image has no PostgreSQL server: %w", err)
	}
	m.bin = filepath.Dir(path)
	out, err := c.run(context.Background(), path, "--version")
	version := versionOutput.FindStringSubmatch(out)
	if version == nil {
		return errors.Join(fmt.Errorf("cannot read PostgreSQL's version from %q", out), err)
	}
	if m.major, _ = strconv.Atoi(version[1]); m.major < oldestMajor {
		return fmt.Errorf("PostgreSQL %d is not supported: upgrade to version %d or later, or remove x-kontiki.postgres", m.major, oldestMajor)
	}
	for _, name := range Programs {
		if _, err := os.Stat(m.program(name)); err != nil {
			return fmt.Errorf("the image lacks %s: use the official PostgreSQL image, or one that is based on it", m.program(name))
		}
	}
	m.platform = fmt.Sprintf("PostgreSQL %d, %s, %s", m.major, cLibrary(c), runtime.GOARCH)
	return nil
}

var glibcVersion = regexp.MustCompile(`release version (\d+\.\d+)`)

// cLibrary names the C library, which defines the order of text in indexes.
func cLibrary(c *children) string {
	for _, pattern := range []string{"/lib/*-linux-gnu*/libc.so.6", "/lib64/libc.so.6"} {
		if found, _ := filepath.Glob(pattern); len(found) > 0 { // the patterns are valid
			out, _ := c.run(context.Background(), found[0]) // glibc prints its version when it is run
			if version := glibcVersion.FindStringSubmatch(out); version != nil {
				return "glibc " + version[1]
			}
			return "glibc"
		}
	}
	return "musl" // whose collations do not depend on its version
}

func (m *image) program(name string) string { return filepath.Join(m.bin, name) }
func (m *image) inData(name ...string) string {
	return filepath.Join(append([]string{m.data}, name...)...)
}
func (m *image) inDir(name string) string { return filepath.Join(m.dir, name) }

// readSecretFiles resolves the image's *_FILE variables, whose files may be readable only by root.
func readSecretFiles() error {
	for _, name := range []string{"POSTGRES_USER", "POSTGRES_PASSWORD", "POSTGRES_DB", "POSTGRES_INITDB_ARGS"} {
		file := os.Getenv(name + "_FILE")
		if file == "" {
			continue
		}
		value, err := os.ReadFile(file)
		if err == nil {
			err = errors.Join(os.Setenv(name, strings.TrimRight(string(value), "\n")), os.Unsetenv(name+"_FILE"))
		}
		if err != nil {
			return fmt.Errorf("%s_FILE: %w", name, err)
		}
	}
	return nil
}

// socketDir is where the image's clients look for the server.
const socketDir = "/var/run/postgresql"

// dropRoot creates the directories and, if the process is root, changes their owner to the image's user and becomes that user.
func (m *image) dropRoot() error {
	if err := errors.Join(os.MkdirAll(m.data, 0o755), os.MkdirAll(m.dir, 0o700)); err != nil {
		return err
	}
	_ = os.Chmod(m.data, 0o700) // PostgreSQL reports it if the mode is unusable
	if os.Geteuid() != 0 {
		return nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid) // numeric on Linux
	gid, _ := strconv.Atoi(u.Gid)
	groups := []int{gid}
	ids, _ := u.GroupIds() // an image need not have /etc/group
	for _, id := range ids {
		n, _ := strconv.Atoi(id)
		groups = append(groups, n)
	}
	if os.MkdirAll(socketDir, 0o775) == nil {
		_ = os.Chown(socketDir, uid, gid) // the root file system may be read-only
	}
	for _, dir := range []string{m.data, m.volume} {
		if err := chownAll(dir, uid, gid); err != nil {
			return err
		}
	}
	return errors.Join(os.Setenv("HOME", u.HomeDir), syscall.Setgroups(groups), syscall.Setgid(gid), syscall.Setuid(uid))
}

func chownAll(dir string, uid, gid int) error {
	return filepath.WalkDir(dir+"/", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil || int(info.Sys().(*syscall.Stat_t).Uid) == uid {
			return err
		}
		return os.Lchown(path, uid, gid)
	})
}

// lock excludes other supervisors from the data until the process ends.
func (m *image) lock() error {
	fd, err := syscall.Open(m.data, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err == nil {
		err = syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB)
	}
	if err != nil {
		return fmt.Errorf("lock %s, which another container may be using: %w", m.data, err)
	}
	return nil
}
