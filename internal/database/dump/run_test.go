package dump

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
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

// shell runs a command with the programs in a directory, and loses the end of its output.
type shell struct {
	engine.Process
	cmd  *exec.Cmd
	lost int
}

func (p shell) Wait(_ context.Context, stdout, _ io.Writer) (int, error) {
	out, _ := p.cmd.Output() // the exit code shows a failure
	_, err := io.Copy(stdout, iotest.OneByteReader(bytes.NewReader(out[:len(out)-p.lost])))
	return p.cmd.ProcessState.ExitCode(), err
}

func (shell) Close() error { return nil }

func TestADumpThatLosesItsEndFails(t *testing.T) {
	want := strings.Repeat("row", 100)
	dir := t.TempDir()
	for name, script := range map[string]string{"psql": "cat >/dev/null", "pg_dump": "printf " + want + "; exit $CODE"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		lost         int
		code, failed string
	}{{0, "0", ""}, {1, "0", "discarded"}, {100, "0", "discarded"}, {len(want) + 20, "0", "discarded"}, {0, "3", "exit code 3"}} {
		s := Server{Engine: fsm.EnginePostgres, Log: io.Discard, Start: func(ctx context.Context, command api.ExecCommand) (engine.Process, error) {
			cmd := exec.CommandContext(ctx, command.Args[0], command.Args[1:]...)
			cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "CODE=" + c.code}
			return shell{cmd: cmd, lost: c.lost}, nil
		}}
		var got strings.Builder
		err := s.Dump(t.Context(), &got)
		if c.failed == "" && (err != nil || got.String() != want) || c.failed != "" && (err == nil || !strings.Contains(err.Error(), c.failed)) {
			t.Errorf("%+v: got %q, %v", c, got.String(), err)
		}
	}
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
