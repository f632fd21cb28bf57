package client

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestAwaitReportsTheLastError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	asked := 0
	err := Await(ctx, "a ship", func(context.Context) (bool, error) {
		if asked++; asked == 2 {
			cancel()
		}
		return false, errors.New("only water")
	})
	if err == nil || !strings.Contains(err.Error(), "gave up waiting for a ship") || !strings.Contains(err.Error(), "only water") {
		t.Error(err)
	}
}
