package client

import (
	"context"
	"fmt"
	"time"

	"kontiki/internal/base/backoff"
)

// Await asks until done or the context ends; errors on the way mean "not yet".
func Await(ctx context.Context, what string, done func(context.Context) (bool, error)) error {
	var last error
	for {
		ok, err := done(ctx)
		if ok {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			last = err
		}
		if err := backoff.For(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("waited in vain for %s (last answer: %v): %w", what, last, err)
		}
	}
}
