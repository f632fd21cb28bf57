// Package pgserver runs PostgreSQL servers of one's own: made by initdb in a short temporary folder, reached through a unix
// socket in it only, run as an unprivileged user when the caller is root (PostgreSQL refuses root), and gone when closed. It
// speaks to them with their own programs, so that package mirror stays the one that knows their client.
//
// A Server's methods are for one goroutine at a time, but for Query and Create.
package pgserver

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kontiki/internal/base/scratch"
)

// Options say how a server is made.
type Options struct {
	// Durable leaves fsync on. Without it a server is faster, and only a crash of the whole machine can tell.
	Durable bool
	// Settings go over the server's defaults, as name=value.
	Settings []string
}

// Server is a PostgreSQL server of its caller's own.
type Server struct {
	programs string // folder of initdb, postgres and psql
	own      *scratch.Dir
	dir      string // of the socket, the data and the log
	as       *syscall.Credential
	settings []string
	cmd      *exec.Cmd
	done     chan struct{} // closed when the process has ended
}

// Superuser owns everything in the server.
const Superuser = "kontiki"

// New starts a server; Close ends it and removes its files.
func New(o Options) (*Server, error) {
	programs, err := Programs()
	if err != nil {
		return nil, err
	}
	as, err := unprivileged()
	if err != nil {
		return nil, err
	}
	// The path of a socket has to be short. The folder is its owner's alone: whoever reaches the socket is the superuser.
	own, err := scratch.New("/tmp", "kpgs-", nil)
	if err != nil {
		return nil, err
	}
	dir := own.Path
	s := &Server{programs: programs, own: own, dir: dir, as: as}
	s.settings = []string{"listen_addresses=", "unix_socket_directories=" + dir, "shared_buffers=64MB", "max_connections=60",
		"log_line_prefix=%m %a ", "autovacuum_naptime=5s"}
	if !o.Durable {
		s.settings = append(s.settings, "fsync=off", "full_page_writes=off")
	}
	s.settings = append(s.settings, o.Settings...)
	if err := s.make(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Programs gives the folder of the PostgreSQL programs: KONTIKI_PG_BIN, which scripts/setup prints, else one of those
// where they usually are.
func Programs() (string, error) {
	if dir := os.Getenv("KONTIKI_PG_BIN"); dir != "" {
		if !complete(dir) {
			return "", fmt.Errorf("KONTIKI_PG_BIN is %s, where not all programs of PostgreSQL are: scripts/setup postgres prints the right one", dir)
		}
		return dir, nil
	}
	var found []string
	for _, pattern := range []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin"} {
		dirs, err := filepath.Glob(pattern)
		if err != nil {
			return "", err
		}
		slices.Reverse(dirs) // the newest first
		found = append(found, dirs...)
	}
	found = append(found, filepath.SplitList(os.Getenv("PATH"))...)
	i := slices.IndexFunc(found, complete)
	if i < 0 {
		return "", errors.New("the programs of PostgreSQL (initdb, postgres, psql) are not found: scripts/setup postgres installs them")
	}
	return found[i], nil
}

// complete reports whether the folder has all the programs that are used here.
func complete(dir string) bool {
	for _, name := range []string{"initdb", "postgres", "psql"} {
		if _, err := exec.LookPath(filepath.Join(dir, name)); dir == "" || err != nil {
			return false
		}
	}
	return true
}

// unprivileged gives the user that the server runs as, nil for the caller's own.
func unprivileged() (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		u, err = user.Lookup("nobody")
	}
	if err != nil {
		return nil, fmt.Errorf("PostgreSQL does not run as root: %w", err)
	}
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

// make initialises the server's data and starts it.
func (s *Server) make() error {
	if s.as != nil {
		if err := os.Chown(s.dir, int(s.as.Uid), int(s.as.Gid)); err != nil {
			return err
		}
	}
	if _, err := s.run("initdb", "--pgdata", s.Data(), "--username", Superuser, "--auth", "trust", "--encoding", "UTF8",
		"--locale", "C", "--no-sync"); err != nil {
		return err
	}
	return s.Launch()
}

// Data is the folder of the server's data.
func (s *Server) Data() string { return filepath.Join(s.dir, "data") }

// Dir is the folder of the server's socket.
func (s *Server) Dir() string { return s.dir }

// Command gives one of the PostgreSQL programs, as the server's user.
func (s *Server) Command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.programs, name), args...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + s.programs + ":/usr/bin:/bin", "LC_ALL=C", "PGHOST=" + s.dir, "PGUSER=" + Superuser, "PGCONNECT_TIMEOUT=30"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.as}
	return cmd
}

func (s *Server) run(name string, args ...string) (string, error) {
	out, err := s.Command(name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return string(out), nil
}

// Launch starts the process, of a server that was ended once more, and waits until it answers.
func (s *Server) Launch() error {
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	args := []string{"-D", s.Data()}
	for _, setting := range s.settings {
		args = append(args, "-c", setting)
	}
	s.cmd = s.Command("postgres", args...)
	s.cmd.Stdout, s.cmd.Stderr = log, log
	s.cmd.SysProcAttr.Pdeathsig = syscall.SIGQUIT // nobody else would end it
	if err := s.cmd.Start(); err != nil {
		return fmt.Errorf("start postgres: %w", err)
	}
	s.done = make(chan struct{})
	go func() {
		defer close(s.done)
		_ = s.cmd.Wait() // its log says more
	}()
	return s.ready()
}

// ready waits until the server answers.
func (s *Server) ready() error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(5 * time.Minute)
	var last error
	for {
		select {
		case <-tick.C:
			if _, last = s.Query("postgres", "SELECT"); last == nil {
				return nil
			}
			continue
		case <-deadline:
		case <-s.done:
		}
		text, err := os.ReadFile(filepath.Join(s.dir, "log"))
		return fmt.Errorf("postgres does not start: %w: %s", errors.Join(last, err), text[max(0, len(text)-2000):])
	}
}

// Close ends the server and removes its files.
func (s *Server) Close() error {
	if s.cmd != nil && s.cmd.Process != nil {
		s.Continue()
		s.end(syscall.SIGQUIT)
	}
	return s.own.Remove()
}

// Query runs SQL as the superuser and gives its rows: one a line, columns separated by "|".
func (s *Server) Query(database, sql string) (string, error) {
	out, err := s.run("psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set", "ON_ERROR_STOP=1", "--dbname", database, "--command", sql)
	return strings.TrimSpace(out), err
}

// Create makes an empty database and gives the way to it.
func (s *Server) Create(name string) (dsn string, err error) {
	if _, err := s.Query("postgres", "CREATE DATABASE "+name+" TEMPLATE template0"); err != nil {
		return "", fmt.Errorf("make database %s: %w", name, err)
	}
	return s.DSN(s.dir, name), nil
}

// DSN gives the way to a database through the server's socket in the folder dir, which is Dir or leads to it.
func (s *Server) DSN(dir, database string) string {
	return fmt.Sprintf("host=%s port=5432 user=%s dbname=%s sslmode=disable", dir, Superuser, database)
}

// Pid is the server's first process.
func (s *Server) Pid() int { return s.cmd.Process.Pid }

// Running reports whether the server's process has not ended.
func (s *Server) Running() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}
