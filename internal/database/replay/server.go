//go:build linux

package replay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/database/spool"
)

// server runs PostgreSQL's programs on a copy of a data directory, as the owner of its files.
type server struct {
	data     string
	temp     string // has the socket, the access rules and the log
	owner    unix.Stat_t
	settings []string
	// checkSpace returns an error if the disk, which the live database shares, is nearly full.
	checkSpace func(dir string) error
}

// findData returns the data directory in a volume. The volume may also have a copy, or the data from before pg_upgrade. Those are
// older, because a base backup and a replay each write the control file.
func findData(dir string) (data string, err error) {
	var newest time.Time
	for _, depth := range []string{".", "*", "*/*", "*/*/*"} {
		found, _ := filepath.Glob(filepath.Join(dir, depth, "global", "pg_control")) // the pattern is valid
		for _, control := range found {
			if info, err := os.Stat(control); err != nil {
				return "", err
			} else if info.ModTime().After(newest) {
				data, newest = filepath.Dir(filepath.Dir(control)), info.ModTime()
			}
		}
	}
	if data == "" {
		return "", errors.New("the volume contains no PostgreSQL data directory")
	}
	return data, nil
}

// replicationSetting matches the lines of postgresql.auto.conf that tie data to other servers or to an earlier recovery.
var replicationSetting = regexp.MustCompile(`(?mi)^\s*(primary_conninfo|primary_slot_name|synchronous_standby_names|restore_command|recovery_\w+)\s*=.*\n?`)

var preparedTransactions = regexp.MustCompile(`max_prepared_xacts setting:\s*(\d+)`)

// minPreparedTransactions allows for max_prepared_transactions being raised after the base.
const minPreparedTransactions = 1000

var include = regexp.MustCompile(`(?mi)^[ \t]*(include(?:_dir|_if_exists)?)[ \t]*=?[ \t]*'?([^'\n#]+?)'?[ \t]*(#.*)?$`)

// portableConfig returns postgresql.conf for use in another directory, without the includes of files that the service mounts.
func portableConfig(data string) string {
	text, _ := os.ReadFile(filepath.Join(data, "postgresql.conf")) // it may be a link to such a file
	return include.ReplaceAllStringFunc(string(text), func(line string) string {
		parts := include.FindStringSubmatch(line)
		path := parts[2]
		if !filepath.IsAbs(path) {
			path = filepath.Join(data, path)
		}
		if _, err := os.Stat(path); err != nil {
			return ""
		}
		return parts[1] + " '" + path + "'"
	})
}

// openServer prepares the data directory in a volume to run alone. The caller must call close.
func openServer(ctx context.Context, dir string) (s *server, err error) {
	s = &server{checkSpace: disk.CheckReserve}
	if s.data, err = findData(dir); err != nil {
		return nil, err
	}
	if err := unix.Stat(filepath.Join(s.data, "global"), &s.owner); err != nil {
		return nil, err
	}
	for _, name := range []string{"postmaster.pid", "standby.signal", "recovery.signal"} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(s.data, name)))
	}
	auto := filepath.Join(s.data, "postgresql.auto.conf")
	if text, failed := os.ReadFile(auto); failed == nil {
		err = errors.Join(err, os.WriteFile(auto, replicationSetting.ReplaceAll(text, nil), 0o600))
	} else if !errors.Is(failed, fs.ErrNotExist) {
		err = errors.Join(err, failed)
	}
	if err != nil {
		return nil, err
	}
	control := s.command(ctx, "pg_controldata", s.data)
	control.Env = append(os.Environ(), "LC_ALL=C")
	output, err := control.CombinedOutput()
	prepared := preparedTransactions.FindSubmatch(output)
	if prepared == nil {
		return nil, fmt.Errorf("pg_controldata failed (%v): %s", err, errs.Line(string(output)))
	}
	transactions, _ := strconv.Atoi(string(prepared[1])) // the pattern matches only digits
	if s.temp, err = os.MkdirTemp("", "replay"); err != nil {
		return nil, err
	}
	// The user's configuration stays in effect for extensions, but cannot reach anything outside the copy, or change it in the background.
	for _, setting := range []string{"listen_addresses=", "port=5432", "unix_socket_directories=" + s.temp, "hba_file=" + filepath.Join(s.temp, "hba"), "ssl=off",
		"data_directory=" + s.data, "external_pid_file=" + filepath.Join(s.temp, "pid"), "archive_mode=off", "hot_standby=off", "autovacuum=off", "max_worker_processes=0",
		"shared_buffers=128MB", "huge_pages=off", "logging_collector=off", "log_destination=stderr", "lc_messages=C",
		"config_file=" + filepath.Join(s.temp, "config"), "wal_level=replica", // the supervisor also overrides minimal
		"max_locks_per_transaction=256", "max_pred_locks_per_transaction=64", // the lock tables grow with max_prepared_transactions
		"max_prepared_transactions=" + strconv.Itoa(max(transactions, minPreparedTransactions))} {
		s.settings = append(s.settings, "-c", setting)
	}
	for _, name := range spool.RecoveryTargets { // these must precede the recovery's own target
		s.settings = append(s.settings, "-c", name+"=")
	}
	version, _ := os.ReadFile(filepath.Join(s.data, "PG_VERSION")) // if it is missing, PostgreSQL reports the error
	if major, _ := strconv.Atoi(strings.TrimSpace(string(version))); major >= 18 {
		s.settings = append(s.settings, "-c", "io_method=sync") // Docker's default seccomp profile denies io_uring
	}
	if err := errors.Join(s.chown(s.temp), s.write(filepath.Join(s.temp, "hba"), "local all all trust\n"),
		s.write(filepath.Join(s.temp, "config"), portableConfig(s.data))); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *server) close() { _ = os.RemoveAll(s.temp) } // it disappears with the container

func (s *server) chown(path string) error { return os.Chown(path, int(s.owner.Uid), int(s.owner.Gid)) }

func (s *server) write(path, content string) error {
	return errors.Join(os.WriteFile(path, []byte(content), 0o600), s.chown(path))
}

func (s *server) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: s.owner.Uid, Gid: s.owner.Gid}
	}
	return cmd
}

// missingLibrary matches a failure to load a preloaded library. The service's command may override the list, or a newer image may lack the library.
var missingLibrary = regexp.MustCompile(`FATAL:  could not (access file|load library)`)

const noLibraries = "shared_preload_libraries="

// start starts the server, and waits until it has finished its recovery. stop shuts it down cleanly.
func (s *server) start(ctx context.Context, settings ...string) (stop func() error, err error) {
	args := append([]string{"-D", s.data}, s.settings...)
	for _, setting := range settings {
		args = append(args, "-c", setting)
	}
	var log tail
	cmd := s.command(ctx, "postgres", args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr.Setsid = &log, &log, true // Ctrl-C in psql must not reach it
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	exited := make(chan error, 1)
	go func() { exited <- s.wait(cmd) }()
	for tick := time.Tick(50 * time.Millisecond); !s.ready(); {
		select {
		case err := <-exited:
			if errors.Is(err, disk.ErrReserve) {
				return nil, err
			}
			if missingLibrary.Match(log) && !slices.Contains(s.settings, noLibraries) { // WAL that requires one still fails
				s.settings = append(s.settings, "-c", noLibraries)
				return s.start(ctx, settings...)
			}
			return nil, log.failure("could not recover the data", err)
		case <-tick:
		}
	}
	return func() error {
		if err := errors.Join(cmd.Process.Signal(syscall.SIGINT), <-exited); err != nil {
			return log.failure("did not shut down cleanly", err)
		}
		return nil
	}, nil
}

// wait waits for a server to exit. It stops one that is about to fill the disk, and returns that reason.
func (s *server) wait(cmd *exec.Cmd) error {
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for tick := time.Tick(50 * time.Millisecond); ; {
		select {
		case err := <-exited:
			return err
		case <-tick:
		}
		if err := s.checkSpace(s.data); err != nil {
			_ = cmd.Process.Signal(syscall.SIGQUIT) // it may have exited
			<-exited
			return err
		}
	}
}

func (s *server) ready() bool {
	text, _ := os.ReadFile(filepath.Join(s.data, "postmaster.pid")) // it does not exist at first
	lines := strings.Split(string(text), "\n")
	return len(lines) > 7 && strings.TrimSpace(lines[7]) == "ready"
}

// execute runs SQL statements, one per line, while the server is stopped.
func (s *server) execute(ctx context.Context, statements string) error {
	var log tail
	cmd := s.command(ctx, "postgres", slices.Concat([]string{"--single", "-D", s.data}, s.settings,
		[]string{"-c", "exit_on_error=on", "-c", "default_transaction_read_only=off", "template1"})...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(statements), io.Discard, &log
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %s", err, log.errors())
	}
	return nil
}

// tail keeps the end of a server's log.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-16<<10):]
	return len(b), nil
}

var errorLine = regexp.MustCompile(`(?m)(FATAL:|PANIC:|DETAIL:|^kontiki:).*`)

var errKilled = errors.New("PostgreSQL was killed")

// failure returns the error of a server with this log whose process has ended with err.
func (t tail) failure(what string, err error) error {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if ok && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL || strings.Contains(string(t), "was terminated by signal 9") {
		return errKilled
	} else if errors.Is(err, disk.ErrReserve) {
		return err
	}
	return fmt.Errorf("PostgreSQL %s: %s", what, t.errors())
}

// errors returns the lines that explain a failure.
func (t tail) errors() string {
	if lines := errorLine.FindAllString(string(t), 4); len(lines) > 0 {
		return strings.Join(lines, "; ")
	}
	return errs.Line(string(t[max(0, len(t)-500):]))
}
