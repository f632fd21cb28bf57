package engine

import "context"

type killKey struct{}

// OnKill returns a context with which an engine calls f if it has to kill a container at the end of its grace period.
func OnKill(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, killKey{}, func() { Killed(ctx); f() })
}

// Killed calls the functions that OnKill has added to ctx.
func Killed(ctx context.Context) {
	if f, ok := ctx.Value(killKey{}).(func()); ok {
		f()
	}
}
