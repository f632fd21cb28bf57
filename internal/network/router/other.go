//go:build !linux

package router

import (
	"context"
	"errors"
)

// RunRouter is supported only on Linux.
func RunRouter(context.Context, Config) error { return errors.ErrUnsupported }

// RunGuard is supported only on Linux.
func RunGuard(context.Context, Config) error { return errors.ErrUnsupported }
