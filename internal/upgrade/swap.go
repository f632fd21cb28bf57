package upgrade

import (
	"context"
	"fmt"
	"os/signal"
	"syscall"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

// Swap switches a node to another binary.
type Swap struct {
	Path string // path of the binary that the node runs
	New  string // binary to install, or "" if it is already installed
	// Previous is the path of the previous binary's backup. If New is set, the swap creates the backup, and removes it
	// after a successful upgrade.
	Previous   string
	Supervisor Supervisor
	// WaitReady waits until the node is ready after a restart. On timeout it returns an error that says why the node is
	// not ready. rolledBack is true after a rollback; in that case the original process also counts as ready if it was
	// never restarted.
	WaitReady func(ctx context.Context, rolledBack bool) error
	// CanRollBack returns an error if the previous binary must no longer run.
	CanRollBack func(ctx context.Context) error
	Progress    func(format string, args ...any)
}

// RolledBackError is the error returned after a successful rollback to the previous binary.
type RolledBackError struct{ Cause error }

// Error implements error.
func (w *RolledBackError) Error() string {
	return fmt.Sprintf("the node did not become ready with the new version and was rolled back to the previous one: %v", w.Cause)
}

// Unwrap returns why the new version failed.
func (w *RolledBackError) Unwrap() error { return w.Cause }

// Install backs up the current binary and installs the new one.
func (s Swap) Install() error {
	if err := Keep(s.Path, s.Previous); err != nil {
		return err
	}
	return Put(s.New, s.Path)
}

// Run installs the new binary, restarts the node and waits until it is ready. If that fails, it restores the previous
// binary, if allowed, and returns a RolledBackError. If ctx is done while it waits, the new binary stays installed.
//
// From then on the process and its children ignore SIGHUP and SIGPIPE, so that a lost SSH session does not prevent the rollback.
func (s Swap) Run(ctx context.Context) error {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	if s.New != "" {
		if err := s.Install(); err != nil {
			return err
		}
		s.Progress("installed the new binary at %s", s.Path)
	}
	cause := s.restart(ctx)
	if cause == nil {
		cause = s.WaitReady(ctx, false)
	}
	switch {
	case ctx.Err() != nil:
		return errs.New(errs.Unavailable, "the node is running the new version, but the wait for it to become ready was interrupted: %w", ctx.Err()).
			WithHint("the previous binary is saved at %s. Run kontiki status to check whether the node is ready", s.Previous)
	case cause != nil:
		return s.rollBack(ctx, cause)
	case s.New != "":
		return remove(s.Previous)
	}
	return nil
}

func (s Swap) restart(ctx context.Context) error {
	if err := fault.Point("upgrade.restart.before"); err != nil {
		return err
	}
	s.Progress("restarting the node: %s", s.Supervisor)
	if err := s.Supervisor.Restart(ctx); err != nil {
		return err
	}
	return fault.Point("upgrade.restart.after")
}

// rollBack restores the previous binary and restarts the node with it.
func (s Swap) rollBack(ctx context.Context, cause error) error {
	s.Progress("the node did not become ready with the new version: %v", cause)
	if err := s.CanRollBack(ctx); err != nil {
		return errs.New(errs.Conflict, "the node did not become ready with the new version, and cannot be rolled back to the previous version: %w", errs.Join(err, cause)).
			WithHint("%s", errs.From(err).Hint)
	}
	if err := fault.Point("upgrade.back.before"); err != nil {
		return err
	}
	if err := Put(s.Previous, s.Path); err != nil {
		return errs.New(errs.CodeOf(err), "the node did not become ready with the new version, and the previous version cannot be restored: %w", errs.Join(err, cause)).
			WithHint("copy %s to %s, then restart the node: %s", s.Previous, s.Path, s.Supervisor)
	}
	if err := fault.Point("upgrade.back.after"); err != nil {
		return err
	}
	s.Progress("restored the previous binary at %s", s.Path)
	if unit, ok := s.Supervisor.(Unit); ok {
		unit.stop(ctx)
	}
	// Do not fail on a restart error yet. If the first restart also failed, the previous version may still be running.
	restarted := s.restart(ctx)
	if err := s.WaitReady(ctx, true); err != nil {
		return errs.New(errs.Unhealthy, "the upgrade failed and the previous binary was restored at %s, but the node is still not ready: %w", s.Path, errs.Join(cause, restarted, err)).
			WithHint("check the node's log, and check the cluster from another node: kontiki status")
	}
	if s.New != "" {
		if err := remove(s.Previous); err != nil {
			return err
		}
	}
	return &RolledBackError{cause}
}
