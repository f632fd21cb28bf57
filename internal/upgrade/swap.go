package upgrade

import (
	"context"
	"fmt"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

// Swap is a node that is to run with another binary.
type Swap struct {
	Path     string // of the binary that the node runs
	New      string // file to be put there, "" when it is there already
	Previous string // file with the earlier binary; with New it is made, and removed when the node serves
	By       Supervisor
	// Serves waits until the node serves after a restart; its error says why it does not, after a time. With the earlier binary put back, a process
	// that was never restarted will do.
	Serves func(ctx context.Context, earlier bool) error
	// MayGoBack says why the earlier binary must not run any more, nil when it may.
	MayGoBack func(ctx context.Context) error
	Say       func(format string, args ...any)
}

// WentBack is the error when the earlier binary is at its path again, and the node serves with it.
type WentBack struct{ Why error }

// Error implements error.
func (w *WentBack) Error() string {
	return fmt.Sprintf("the node did not serve with the new version, and runs the earlier one again: %v", w.Why)
}

// Unwrap gives why the new version did not do.
func (w *WentBack) Unwrap() error { return w.Why }

// Place puts the new binary at its path and keeps the earlier one.
func (s Swap) Place() error {
	if err := Keep(s.Path, s.Previous); err != nil {
		return err
	}
	return Put(s.New, s.Path)
}

// Run places the new binary, restarts the node and waits until it serves. When it does not, the earlier binary is put back if it may run; the error
// is WentBack then. When ctx ends while it waits, the new binary stays.
func (s Swap) Run(ctx context.Context) error {
	if s.New != "" {
		if err := s.Place(); err != nil {
			return err
		}
		s.Say("the new binary is at %s", s.Path)
	}
	why := s.restart(ctx)
	if why == nil {
		why = s.Serves(ctx, false)
	}
	switch {
	case ctx.Err() != nil:
		return errs.New(errs.Unavailable, "no longer waiting for the node, which runs the new version: %w", ctx.Err()).
			WithHint("see whether it serves: kontiki status; the earlier binary is %s", s.Previous)
	case why != nil:
		return s.back(ctx, why)
	case s.New != "":
		return remove(s.Previous)
	}
	return nil
}

// restart restarts the node.
func (s Swap) restart(ctx context.Context) error {
	if err := fault.Point("upgrade.restart.before"); err != nil {
		return err
	}
	s.Say("restart the node: %s", s.By)
	if err := s.By.Restart(ctx); err != nil {
		return err
	}
	return fault.Point("upgrade.restart.after")
}

func (s Swap) back(ctx context.Context, why error) error {
	s.Say("the node does not serve with the new version: %v", why)
	if err := s.MayGoBack(ctx); err != nil {
		return errs.New(errs.Conflict, "the node does not serve with the new version, and the earlier one cannot run any more: %w", errs.Join(err, why)).
			WithHint("%s", errs.From(err).Hint)
	}
	if err := fault.Point("upgrade.back.before"); err != nil {
		return err
	}
	if err := Put(s.Previous, s.Path); err != nil {
		return errs.New(errs.CodeOf(err), "the node does not serve with the new version, and the earlier one cannot be put back: %w", errs.Join(err, why)).
			WithHint("copy %s to %s, then: %s", s.Previous, s.Path, s.By)
	}
	if err := fault.Point("upgrade.back.after"); err != nil {
		return err
	}
	s.Say("the earlier binary is back at %s", s.Path)
	restarted := s.restart(ctx) // where that failed before, the earlier version may run still
	if err := s.Serves(ctx, true); err != nil {
		return errs.New(errs.Unhealthy, "the node does not serve with the new version, nor with the earlier one, which is back at %s: %w", s.Path, errs.Join(why, restarted, err)).
			WithHint("see the node's log, and the cluster from another node: kontiki status")
	}
	if s.New != "" {
		if err := remove(s.Previous); err != nil {
			return err
		}
	}
	return &WentBack{why}
}
