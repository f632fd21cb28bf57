package teardown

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
		shutdown, stop := context.WithCancel(t.Context())
		ctx, cancel := withCancelDelay(shutdown, shutdownGrace)
		defer cancel()
		time.Sleep(2 * time.Hour)
		stop()
		time.Sleep(shutdownGrace / 2)
		if ctx.Err() != nil {
			t.Error("the context was cancelled too early")
		}
		<-ctx.Done()
	})
}

func TestHistoryKeepsFormerEngines(t *testing.T) {
	dir := t.TempDir()
	var known History
	for _, step := range []struct {
		host   string
		former []string
	}{
		{"a", nil}, {"a", nil}, {"b", []string{"a"}}, {"", []string{"a", "b"}}, {"", []string{"a", "b"}}, {"a", []string{"b"}}, {"c", []string{"a", "b"}},
	} {
		if err := known.switchedTo(step.host).save(dir); err != nil {
			t.Fatal(err)
		}
		var err error
		if known, err = LoadHistory(dir); err != nil || known.Host != step.host || !slices.Equal(known.Former, step.former) {
			t.Fatalf("on %q: %+v, %v", step.host, known, err)
		}
	}
}
