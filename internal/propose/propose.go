// Package propose commits the commands with which a node reports on its background work.
package propose

import (
	"context"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// Func commits a command.
type Func func(context.Context, fsm.Command) (fsm.Result, error)

// Report proposes a node's command, and calls wait with its log index. A stale report is not an error.
func Report(ctx context.Context, propose Func, wait func(context.Context, uint64) error, node string, b fsm.Body) (fsm.Result, error) {
	result, err := propose(ctx, fsm.NewCommand(b, fsm.NodeActor(node)))
	if err == nil {
		err = wait(ctx, result.Index)
	} else if errs.CodeOf(err) == errs.StaleReport {
		err = nil
	}
	return result, err
}

// Retry proposes a command until the outcome is known, or the timeout expires.
func Retry(ctx context.Context, propose Func, cmd fsm.Command, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for try := 1; ; try++ {
		_, err := propose(ctx, cmd)
		known := err == nil || !errs.Transient(err) && errs.CodeOf(err) != errs.TooMany
		if known || backoff.For(ctx, backoff.Exponential(100*time.Millisecond, try, 5*time.Second)) != nil {
			return err
		}
	}
}
