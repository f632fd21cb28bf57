package exec

import (
	"bytes"
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/base/iofunc"
)

func TestOutputIsReadAheadOnceTheProcessHasExited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := bytes.Repeat([]byte("output"), 400_000)
		var exited atomic.Bool
		var read atomic.Int64
		source := io.TeeReader(bytes.NewReader(want), iofunc.Writer(func(b []byte) (int, error) { read.Add(int64(len(b))); return len(b), nil }))
		r := readAhead(t.Context(), source, func(context.Context) bool { return !exited.Load() })
		if time.Sleep(time.Minute); read.Load() != runningChunks*outputChunk {
			t.Errorf("read %d bytes ahead of a running process", read.Load())
		}
		exited.Store(true)
		if time.Sleep(time.Second); read.Load() != int64(len(want)) {
			t.Errorf("read %d of %d bytes after the exit", read.Load(), len(want))
		}
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	})
}

func TestASlowEngineDoesNotUseUpTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var unknown atomic.Bool
		var read atomic.Int64
		source := io.TeeReader(bytes.NewReader(make([]byte, 3*exitedChunks*outputChunk)), iofunc.Writer(func(b []byte) (int, error) { read.Add(int64(len(b))); return len(b), nil }))
		readAhead(ctx, source, func(context.Context) bool { return !unknown.Load() })
		for _, state := range []bool{true, false} {
			unknown.Store(state)
			time.Sleep(time.Second)
		}
		before := read.Load()
		unknown.Store(true)
		if time.Sleep(time.Second); read.Load()-before < 4<<20 {
			t.Errorf("read only %d bytes after the exit", read.Load()-before)
		}
	})
}
