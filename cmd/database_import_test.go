package cmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/exec/stream"
)

func TestInterruptedImportMayHaveCompleted(t *testing.T) {
	const undo = "7. To restore it: kontiki volume restore shop --snapshot 7 --volume data"
	for _, want := range []int{cli.ExitUnreachable, cli.ExitInterrupted} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conn, err := stream.Accept(w, r)
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_ = conn.Send(api.ExecMessage{Type: api.ExecStarted}) // Read reports a broken connection
			for f, err := conn.Read(); err == nil; f, err = conn.Read() {
				if f.Message == nil && len(f.Data) == 0 { // the end of the dump
					fmt.Fprintln(conn.Writer(api.ExecStderr), api.ImportSnapshotNotice+undo)
					if want == cli.ExitUnreachable {
						return
					}
				}
			}
		}))
		ctx, cancel := context.WithCancel(t.Context())
		var messages strings.Builder
		stderr := iofunc.AfterWrite(&messages, func(int64) {
			if want == cli.ExitInterrupted && strings.Contains(messages.String(), undo) {
				cancel()
			}
		})
		env := map[string]string{"KONTIKI_SERVER": node.URL, "KONTIKI_TOKEN": "x", "HOME": t.TempDir()}
		code := Execute(ctx, strings.Fields("db import shop db - --yes"),
			cli.Env{In: strings.NewReader("dump"), Out: io.Discard, Err: &lockedWriter{w: stderr}, Getenv: func(key string) string { return env[key] }})
		if _, hint, _ := strings.Cut(messages.String(), "may have completed"); code != want || !strings.Contains(hint, "snapshot "+undo) {
			t.Errorf("exit code %d, want %d:\n%s", code, want, &messages)
		}
		cancel()
		node.Close()
	}
}

// lockedWriter serializes writes, as a file does.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}
