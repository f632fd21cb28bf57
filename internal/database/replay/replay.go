//go:build linux

package replay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"kontiki/internal/base/disk"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume"
)

// Run performs the request that CommandLine has encoded, and returns psql's exit code, if any. program is the command line that
// calls spool.Run.
func Run(ctx context.Context, root, request string, program []string, stdin io.Reader, stdout, stderr io.Writer) (code int, err error) {
	defer func() {
		if errors.Is(err, errKilled) {
			code = ExitKilled
		}
	}()
	var r Request
	if err := json.Unmarshal([]byte(request), &r); err != nil {
		return 0, fmt.Errorf("invalid request: %w", err)
	}
	if !r.Inspect { // if the node is killed, its next attempt must wait for this process
		lock, err := volume.LockStage(filepath.Dir(root))
		if err != nil {
			return 0, err
		}
		defer lock.Close()
	}
	if err := os.Chmod(root, 0o755); err != nil { // the owner of the data must reach it
		return 0, err
	}
	s, err := openServer(ctx, filepath.Join(root, r.Volume))
	if err != nil {
		return 0, err
	}
	defer s.close()
	if r.Inspect {
		return s.inspect(ctx, r.Args, stdin, stdout, stderr)
	}
	wal := spool.Spool{Dir: filepath.Join(root, SpoolDir)}
	// PostgreSQL does not sync here, and a later sync could miss a failed write.
	if err := disk.Durably(root, func() error { return s.rollForward(ctx, r, wal, program) }); err != nil {
		return 0, err
	}
	if r.Clone {
		if err := s.abortPrepared(); err != nil {
			return 0, fmt.Errorf("failed to roll back the clone's prepared transactions: %w", err)
		}
		if err := s.removePasswords(ctx); err != nil {
			return 0, fmt.Errorf("failed to remove the passwords from the clone: %w", err)
		}
	}
	if err := os.RemoveAll(wal.Dir); err != nil || r.Rename == r.Volume {
		return 0, err
	}
	return 0, os.Rename(filepath.Join(root, r.Volume), filepath.Join(root, r.Rename))
}

// abortPrepared rolls back the prepared transactions, which nothing would finish. A clean shutdown has left a file for each.
func (s *server) abortPrepared() error {
	dir := filepath.Join(s.data, "pg_twophase")
	files, err := os.ReadDir(dir)
	for _, f := range files {
		err = errors.Join(err, os.Remove(filepath.Join(dir, f.Name())))
	}
	return errors.Join(err, disk.SyncDir(dir))
}

// removePasswords clears the roles' passwords, and detaches subscriptions, because dropping one would drop the source's slot. It also removes the old rows and the WAL, which have the hashes.
func (s *server) removePasswords(ctx context.Context) error {
	err := s.execute(ctx, "UPDATE pg_catalog.pg_authid SET rolpassword = NULL\n"+
		"UPDATE pg_catalog.pg_subscription SET subenabled = false, subslotname = NULL, subconninfo = 'host=/nonexistent'\n"+
		"VACUUM FULL pg_catalog.pg_authid, pg_catalog.pg_subscription\n")
	if err != nil {
		return err
	}
	if output, err := s.command(ctx, "pg_resetwal", s.data).CombinedOutput(); err != nil { // it refuses data that was not shut down cleanly
		return fmt.Errorf("pg_resetwal failed (%w): %s", err, tail(output).errors())
	}
	return nil
}

// rollForward replays the WAL until the target, and leaves the data cleanly shut down on a new timeline.
func (s *server) rollForward(ctx context.Context, r Request, wal spool.Spool, program []string) error {
	last, timeline, err := lastCommit(wal, r.Position, r.Time)
	if err != nil {
		return err
	}
	// A time as the target would replay everything before the next commit, such as the removal of a dropped database's files.
	target := "recovery_target_lsn=" + spool.FormatPosition(last)
	if last == 0 {
		target = "recovery_target=immediate"
	}
	if err := s.write(filepath.Join(s.data, "recovery.signal"), ""); err != nil {
		return err
	}
	stop, err := s.start(ctx, "restore_command="+wal.RestoreCommand(program), target, "recovery_target_inclusive=on", "recovery_target_action=promote",
		"recovery_target_timeline="+strconv.FormatUint(uint64(timeline), 10), "recovery_min_apply_delay=0", "recovery_end_command=", "archive_cleanup_command=",
		"fsync=off", // a crash starts over
		"wal_recycle=off", "wal_keep_size=0")
	if err != nil {
		return err
	}
	if err := stop(); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(filepath.Join(s.data, "backup_label.old")), os.RemoveAll(filepath.Join(s.data, "postmaster.opts")))
}

// lastCommit returns the position of the commit that precedes the first one after a time, or 0 if that is before from. It also
// returns the timeline of the last segment.
func lastCommit(wal spool.Spool, from uint64, until int64) (position uint64, timeline uint32, err error) {
	files, err := wal.List()
	var scanner spool.CommitScanner
	passed := false
	for _, f := range files {
		if f.History() || err != nil {
			continue
		}
		timeline, err = f.Timeline, wal.Read(f, func(r io.Reader) error {
			_, _, err := scanner.Scan(r, func(c spool.Commit) {
				if passed = passed || c.Position >= from && c.Time > until; !passed && c.Position >= from {
					position = c.Position
				}
			})
			return err
		})
	}
	return position, timeline, err
}

// inspect runs psql against the data.
func (s *server) inspect(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	ctx = context.WithoutCancel(ctx) // Ctrl-C cancels psql's query, and the node removes the container
	stop, err := s.start(ctx, "default_transaction_read_only=on", "fsync=off")
	if err != nil {
		return 0, err
	}
	psql := s.command(ctx, "psql", args...)
	psql.Env = append(os.Environ(), "PGHOST="+s.temp, "PGPORT=5432", "HOME="+s.temp)
	psql.Stdin, psql.Stdout, psql.Stderr = stdin, stdout, stderr
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err = psql.Start(); err == nil {
		done := make(chan struct{})
		defer close(done)
		go func() {
			select {
			case sig := <-signals:
				_ = psql.Process.Signal(sig) // it may have exited
			case <-done:
			}
		}()
		err = psql.Wait()
	}
	if err := stop(); errors.Is(err, disk.ErrReserve) { // no other error matters, because the copy is discarded
		return 0, err
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, err
}
