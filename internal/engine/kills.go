package engine

import "context"

type killKey struct{}

// OnKill returns a context with which an engine calls f if it has to kill a container at the end of its grace period.
func OnKill(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, killKey{}, f)
}

// Killed calls the function that OnKill has added to ctx, if any.
func Killed(ctx context.Context) {
	if f, ok := ctx.Value(killKey{}).(func()); ok {
		f()
	}
}
