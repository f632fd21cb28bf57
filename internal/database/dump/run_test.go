package dump

import (
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// detached is a command whose connection has failed. It runs until Wait has returned all its results.
type detached struct {
	engine.Process
	results    []error
	terminated bool
}

func (p *detached) Wait(context.Context, io.Writer, io.Writer) (int, error) {
	err := p.results[0]
	p.results = p.results[1:]
	return 0, err
}

func (p *detached) Close() error { p.terminated = len(p.results) > 0; return nil }

func TestASwitchFinishesAlthoughItsConnectionFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, last := range []error{nil, errs.New(errs.Conflict, "the container was stopped")} {
			p := &detached{results: []error{io.ErrUnexpectedEOF, errs.New(errs.DockerTimeout, "still running"), last}}
			s := Server{Engine: fsm.EngineRedis, Start: func(context.Context, api.ExecCommand) (engine.Process, error) { return p, nil }}
			if err := (redis{s}).activate(t.Context()); err == nil || p.terminated {
				t.Errorf("terminated: %t; error: %v", p.terminated, err)
			}
		}
	})
}

func TestATerminatedSwitchAllowsWritesAgain(t *testing.T) {
	// The client records its arguments and input, and sends SIGHUP to the script when it makes the server read-only.
	const client = `#!/bin/sh
request="$* $(cat)"
echo "$request" >>"$LOG"
case $request in
*"replicaof 127"* | *"read_only = 1"*) kill -HUP "$SCRIPT"; echo OK ;;
*ping*) echo PONG ;;
*"info memory"*) echo used_memory:1 ;;
*SELECT*) echo 0 ;;
*) echo OK ;;
esac
`
	// A shell cannot trap a signal that it inherits as ignored, as under nohup. A handler here gives it the default action.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	dir := t.TempDir()
	for _, name := range []string{"redis-cli", "redis-server", "mariadb"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(client), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for kind, c := range map[fsm.DatabaseEngine]struct{ call, want string }{
		fsm.EngineRedis:   {"work=$PWD; echo data >dump.rdb; step_switch", "replicaof no one"},
		fsm.EngineMariaDB: {"switch", "read_only = 0"},
	} {
		script, _, _ := strings.Cut(Server{Engine: kind}.command(step{name: "END"}).Args[2], "step_END")
		cmd := exec.Command("sh", "-c", script+"export SCRIPT=$$; "+c.call)
		log := filepath.Join(dir, string(kind)+".log")
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "LOG=" + log}
		out, err := cmd.CombinedOutput()
		if requests, _ := os.ReadFile(log); err == nil || !strings.Contains(string(requests), c.want) {
			t.Errorf("%s: %q is missing from the requests:\n%s\n%s: %v", kind, c.want, requests, out, err)
		}
	}
}
