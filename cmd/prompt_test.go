package cmd

import (
	"context"
	"io"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
)

// runAtPrompt runs a command on a terminal. It calls meanwhile when a prompt is open, and then answers "y".
func runAtPrompt(ctx context.Context, t *testing.T, env map[string]string, args string, meanwhile func()) (code int, messages string) {
	t.Helper()
	env = merge(env, map[string]string{"HOME": t.TempDir()})
	var stderr strings.Builder
	code = Execute(ctx, strings.Fields(args), cli.Env{In: iofunc.BeforeRead(strings.NewReader("y\n"), meanwhile), Out: io.Discard, Err: &stderr,
		Terminal: true, Getenv: func(key string) string { return env[key] }, Patience: longRetry})
	return code, stderr.String()
}

func TestInterruptEndsAPrompt(t *testing.T) {
	k := &fakeCluster{t: t}
	for _, args := range []string{"cancel " + fsm.NewID(), "hash-password"} {
		ctx, cancel := context.WithCancel(t.Context())
		code, messages := runAtPrompt(ctx, t, k.env(), args, func() {
			cancel()
			<-t.Context().Done() // nobody types
		})
		if code != cli.ExitInterrupted {
			t.Errorf("%s: exit code %d:\n%s", args, code, messages)
		}
	}
	k.wantAsked()
}
