//go:build faults

package volume

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/database/dump"
	"kontiki/internal/engine"
	"kontiki/systemtest/harness"
)

// dumpServer is a real database server in a container without a network or a cluster.
type dumpServer struct {
	dump.Server
	container string
	log       lockedLog
	protected int // the number of snapshots that imports have requested
}

type lockedLog struct {
	sync.Mutex
	bytes.Buffer
}

func (l *lockedLog) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.Buffer.Write(b)
}

// startDumpServer waits until the shell command ready succeeds.
func startDumpServer(t *testing.T, kind fsm.DatabaseEngine, image, ready string, env []string, command ...string) *dumpServer {
	t.Helper()
	testtier.Slow(t)
	harness.ImportImage(t, harness.DockerFields(t, "context", "inspect", "--format", "{{.Endpoints.docker.Host}}")[0], image)
	args := []string{"run", "--detach", "--network", "none"}
	for _, pair := range env {
		args = append(args, "--env", pair)
	}
	s := &dumpServer{container: harness.DockerFields(t, slices.Concat(args, []string{"kontiki-systemtest/" + image}, command)...)[0]}
	s.Server = dump.Server{Engine: kind, Command: command, Log: &s.log, Start: s.start}
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("docker", "logs", "--tail", "10", s.container).CombinedOutput()
			t.Logf("the server's log:\n%s\nthe warnings:\n%s", out, &s.log.Buffer)
		}
		if out, err := exec.Command("docker", "rm", "--force", "--volumes", s.container).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	s.await(t, ready)
	return s
}

func (s *dumpServer) await(t *testing.T, condition string) {
	t.Helper()
	harness.Await(t, condition, 2*time.Minute, func() error { return exec.Command("docker", "exec", s.container, "sh", "-c", condition).Run() })
}

func (s *dumpServer) exec(c api.ExecCommand) *exec.Cmd {
	args := []string{"exec", "--interactive"}
	for _, pair := range c.Env {
		args = append(args, "--env", pair)
	}
	return exec.Command("docker", slices.Concat(args, []string{s.container}, c.Args)...)
}

func (s *dumpServer) start(_ context.Context, c api.ExecCommand) (_ engine.Process, err error) {
	p := &dockerExec{cmd: s.exec(c)}
	p.in, err = p.cmd.StdinPipe()
	return p, err
}

// dockerExec is an engine.Process that starts in Wait.
type dockerExec struct {
	engine.Process
	cmd *exec.Cmd
	in  io.WriteCloser
}

func (p *dockerExec) Write(b []byte) (int, error) { return p.in.Write(b) }
func (p *dockerExec) Close() error                { return nil }

func (p *dockerExec) CloseWrite() error {
	_ = p.in.Close() // Wait may have closed it
	return nil
}

func (p *dockerExec) Wait(ctx context.Context, stdout, stderr io.Writer) (int, error) {
	p.cmd.Stdout, p.cmd.Stderr = stdout, stderr
	if err := p.cmd.Start(); err != nil {
		return 0, err
	}
	defer context.AfterFunc(ctx, func() { _ = p.cmd.Process.Kill() })()
	err := p.cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), ctx.Err()
	}
	return 0, err
}

func commandOutput(t *testing.T, cmd *exec.Cmd, input string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%.200s: %v\n%s", input, err, &stderr)
	}
	return string(out)
}

// sh runs a script in the container.
func (s *dumpServer) sh(t *testing.T, script string) string {
	t.Helper()
	return commandOutput(t, s.exec(api.ExecCommand{Args: []string{"sh", "-e"}}), script)
}

// ask sends statements to the database's shell, which is logged in as the application.
func (s *dumpServer) ask(t *testing.T, statements string, args ...string) string {
	t.Helper()
	quiet := map[fsm.DatabaseEngine][]string{fsm.EnginePostgres: {"-XAtq", "-v", "ON_ERROR_STOP=1"}, fsm.EngineMariaDB: {"-NB"}}[s.Engine]
	return strings.Join(strings.Fields(commandOutput(t, s.exec(s.Shell(api.ExecCommand{Args: append(quiet, args...)})), statements)), " ")
}

func (s *dumpServer) want(t *testing.T, statements, want string, args ...string) {
	t.Helper()
	if got := s.ask(t, statements, args...); got != want {
		t.Errorf("%s\nreturns %q, want %q", statements, got, want)
	}
}

func (s *dumpServer) dump(t *testing.T) string {
	t.Helper()
	var out strings.Builder
	if err := s.Dump(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func (s *dumpServer) tryImport(ctx context.Context, replace bool, r io.Reader) (api.DatabaseImport, error) {
	return s.Import(ctx, replace, func() (io.Reader, error) { return r, nil }, func(context.Context) error { s.protected++; return nil })
}

func (s *dumpServer) imports(t *testing.T, file string, count int64) {
	t.Helper()
	if got, err := s.tryImport(t.Context(), true, strings.NewReader(file)); err != nil || got.Count != count {
		t.Fatalf("got %+v, %v; want a count of %d", got, err, count)
	}
}

// refuses checks that an import fails with a message or hint, before it requests a snapshot.
func (s *dumpServer) refuses(t *testing.T, file, message string) {
	t.Helper()
	before := s.protected
	_, err := s.tryImport(t.Context(), true, strings.NewReader(file))
	if err == nil {
		t.Fatalf("imported %.80q, want the error %q", file, message)
	}
	if got := err.Error() + ": " + errs.From(err).Hint; !strings.Contains(got, message) || s.protected != before {
		t.Errorf("importing %.80q: got %q and %d snapshots, want %q and none", file, got, s.protected-before, message)
	}
}

func gzipped(text string) string {
	var out strings.Builder
	w := gzip.NewWriter(&out)
	_, _ = io.WriteString(w, text) // a Builder does not fail
	_ = w.Close()
	return out.String()
}
