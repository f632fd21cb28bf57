package client

import (
	"context"
	"fmt"
	"time"

	"kontiki/internal/base/backoff"
)

// Await polls done until it returns true or ctx ends. An error from done counts as "not yet".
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
			return fmt.Errorf("gave up waiting for %s (last error: %v): %w", what, last, err)
		}
	}
}
