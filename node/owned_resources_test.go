package node

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A removed node waits for containers that may take up to an hour to stop.
func TestARemovedNodeWaitsForItsContainers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		told, tell := context.WithCancel(t.Context())
		ctx, cancel := outlast(told, vacateLimit)
		defer cancel()
		time.Sleep(2 * time.Hour)
		tell()
		time.Sleep(vacateLimit / 2)
		if ctx.Err() != nil {
			t.Error("it gives up before its time")
		}
		<-ctx.Done()
	})
}

func TestANodeRemembersTheEnginesThatItHasLeft(t *testing.T) {
	cfg := Config{DataDir: t.TempDir()}
	var known engines
	for _, step := range []struct {
		host string
		left []string
	}{
		{"a", nil}, {"a", nil}, {"b", []string{"a"}}, {"", []string{"a", "b"}}, {"", []string{"a", "b"}}, {"a", []string{"b"}}, {"c", []string{"a", "b"}},
	} {
		if err := cfg.saveEngines(known.moved(step.host)); err != nil {
			t.Fatal(err)
		}
		var err error
		if known, err = cfg.loadEngines(); err != nil || known.Host != step.host || !slices.Equal(known.Left, step.left) {
			t.Fatalf("on %q: %+v, %v", step.host, known, err)
		}
	}
}
