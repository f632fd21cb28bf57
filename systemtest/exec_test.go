package systemtest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// cliUser runs the CLI with one token against one node.
type cliUser struct{ node }

func (c *cluster) cliUser(t *testing.T, through *node, token string) *cliUser {
	return &cliUser{node{dir: t.TempDir(), env: []string{"KONTIKI_SERVER=" + c.url(through), "KONTIKI_TOKEN=" + token, "KONTIKI_CA=" + through.data("tls", "ca.crt")}}}
}

// cliProcess is a running CLI command.
type cliProcess struct {
	*exec.Cmd
	stdout, stderr sharedBuffer
	done           chan struct{}
}

type sharedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *sharedBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *sharedBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// launch starts a command line whose arguments contain no spaces.
func (u *cliUser) launch(t *testing.T, stdin io.Reader, line string) *cliProcess {
	t.Helper()
	p := &cliProcess{Cmd: u.command(t, strings.Fields(line)...)}
	p.Stdin, p.Stdout, p.Stderr = stdin, &p.stdout, &p.stderr
	p.begin(t)
	return p
}

func (p *cliProcess) begin(t *testing.T) {
	t.Helper()
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	p.done = make(chan struct{})
	go func() { _ = p.Wait(); close(p.done) }()
	t.Cleanup(func() { _ = p.Process.Kill(); <-p.done })
}

// prints waits until the command's output contains a text.
func (p *cliProcess) prints(t *testing.T, text string) *cliProcess {
	t.Helper()
	await(t, fmt.Sprintf("%q prints %q", p.Args[1:], text), time.Minute, func() error {
		if !strings.Contains(p.stdout.String(), text) {
			return fmt.Errorf("stdout %q, stderr %q", p.stdout.String(), p.stderr.String())
		}
		return nil
	})
	return p
}

// exits waits for the command, checks its exit code and that stderr contains a text, and returns stdout.
func (p *cliProcess) exits(t *testing.T, code int, stderr string) string {
	t.Helper()
	select {
	case <-p.done:
	case <-time.After(2 * time.Minute):
		t.Fatalf("%q did not exit; stderr: %s", p.Args[1:], p.stderr.String())
	}
	if got := p.ProcessState.ExitCode(); got != code || !strings.Contains(p.stderr.String(), stderr) {
		t.Fatalf("%q exited with %d and %q, want %d and %q", p.Args[1:], got, p.stderr.String(), code, stderr)
	}
	return p.stdout.String()
}

func (p *cliProcess) send(t *testing.T, s syscall.Signal) *cliProcess {
	t.Helper()
	if err := p.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
	return p
}

// localAddress waits until port-forward listens, and returns its address.
func (p *cliProcess) localAddress(t *testing.T) string {
	t.Helper()
	return strings.Fields(p.prints(t, "\n").stdout.String())[2]
}

// exec, run, port-forward and cp work through a node that does not have the container, on an image without a shell.
func TestExecRunForwardAndCopy(t *testing.T) {
	t.Parallel()
	faults, points := t.TempDir(), []string{"docker.exec.before", "docker.exec.after", "docker.signal.before", "docker.signal.after", "docker.extract.before", "docker.extract.after"}
	c := startCluster(t, 2, options{engines: make([]string, 2), env: func(*node) []string {
		return []string{"KONTIKI_FAULT_DIR=" + faults, "KONTIKI_FAULT=" + strings.Join(points, "=error,") + "=error"}
	}})
	deploying := c.image(t, "shop", appImage(t, "v1"), api.Spec{Health: quick(), Replicas: new(fsm.Replicas(1)), Env: map[string]string{"COLOR": "green"}})
	c.publish(t, "site", "v1") // its server also keeps the image of the helper containers
	d := c.ends(t, deploying, fsm.StatusActive)
	owner := c.node(d.Instances[0].Node)
	entry := c.others(owner)[0]
	admin, target := c.client(t, entry), api.ExecTarget{Project: "shop"}
	newUser := func(in api.TokenCreate) *cliUser {
		created, err := admin.CreateToken(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		return c.cliUser(t, entry, created.Secret)
	}
	u := newUser(api.TokenCreate{Name: "dev", Role: "deployer", Projects: []string{"shop", "site"}})
	check := func(t *testing.T, code int, stderr, line string) string {
		t.Helper()
		return u.launch(t, nil, line).exits(t, code, stderr)
	}
	awaitGone := func(t *testing.T, command string) {
		t.Helper()
		await(t, command+" has ended", time.Minute, func() error {
			all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
			for _, file := range all {
				if line, _ := os.ReadFile(file); string(line) == "/app\x00"+strings.ReplaceAll(command, " ", "\x00")+"\x00" {
					return errors.New(file + " exists")
				}
			}
			return nil
		})
	}
	awaitNoRuns := func(t *testing.T) {
		t.Helper()
		await(t, "the one-off containers are removed", time.Minute, func() error {
			for _, x := range dockertest.ListAll(t, "").Containers {
				if x.Labels["kontiki.deployment"] == d.ID && x.Labels["kontiki.role"] == "run" {
					return fmt.Errorf("%s is %s", x.ID, x.State)
				}
			}
			return nil
		})
	}
	data := make([]byte, 5<<20) // larger than the window
	_, _ = rand.Read(data)
	local := t.TempDir()
	if err := errors.Join(os.MkdirAll(local+"/in/sub", 0o755), os.WriteFile(local+"/in/sub/data", data, 0o600), os.Symlink("/etc", local+"/in/link")); err != nil {
		t.Fatal(err)
	}

	t.Run("faults", func(t *testing.T) {
		check(t, 1, "injected fault", "exec shop -- /app say")
		check(t, 1, "injected fault", "cp "+local+"/in shop:/first")
		check(t, 1, "injected fault", "cp "+local+"/in shop:/first")
		for range 2 {
			u.launch(t, nil, "run shop -- sleep").prints(t, "asleep").send(t, syscall.SIGUSR1).exits(t, 1, "injected fault")
		}
		check(t, 1, "injected fault", "exec shop -- /app sleep "+d.ID)
		awaitGone(t, "sleep "+d.ID)
		for _, point := range points {
			if _, err := os.Stat(filepath.Join(faults, point+".fired")); err != nil {
				t.Error(err)
			}
		}
	})
	t.Run("streams and exit codes", func(t *testing.T) {
		check(t, 42, "it is green", "exec shop -- /app leak 42 COLOR")
		check(t, 43, "it is green", "run shop -- leak 43 COLOR")
		check(t, 44, "it is red", "run shop -e COLOR=red -- leak 44 COLOR")
		for _, line := range []string{"exec shop -i -- /app pipe", "run shop -i -- pipe"} {
			if got := u.launch(t, bytes.NewReader(data), line).exits(t, 0, ""); got != string(data) {
				t.Errorf("%s returned %d bytes that differ from its %d bytes of input", line, len(got), len(data))
			}
		}
		if got := u.launch(t, bytes.NewReader(data), "exec shop -i -- /app say out err").exits(t, 0, "err\n"); got != "out\n" {
			t.Errorf("a command that does not read its input printed %q", got)
		}
		check(t, 127, "the image has no shell", "exec shop")
		check(t, 127, "the image has no shell", "run shop")
		check(t, 127, "command not found in the container: psql", "exec shop -- psql")
		check(t, 1, "static site", "exec site")
	})
	t.Run("a signal overtakes unread input", func(t *testing.T) {
		u.launch(t, rand.Reader, "exec shop -i -- /app sleep").prints(t, "asleep").send(t, syscall.SIGTERM).exits(t, 143, "")
	})
	t.Run("port-forward", func(t *testing.T) {
		for _, address := range []string{":9000", "127.0.0.1:9001"} {
			u.launch(t, nil, "exec shop -- /app echo "+address).prints(t, "listening")
			conn, err := net.Dial("tcp", u.launch(t, nil, "port-forward shop "+address[strings.Index(address, ":"):]).localAddress(t))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_, err = conn.Write(data)
			err = errors.Join(err, conn.(*net.TCPConn).CloseWrite())
			if got, failed := io.ReadAll(conn); err != nil || failed != nil || !bytes.Equal(got, data) {
				t.Errorf("%s returned %d of %d bytes: %v, %v", address, len(got), len(data), err, failed)
			}
		}
		if err := admin.PortForward(t.Context(), target, 9002, new(bytes.Buffer)); !strings.Contains(fmt.Sprint(err), "nothing is listening on port 9002") {
			t.Errorf("a closed port returned %v", err)
		}
	})
	t.Run("cp", func(t *testing.T) {
		check(t, 0, "", "cp "+local+"/in shop:/copy")
		check(t, 0, "", "cp shop:/copy "+local)
		got, err := os.ReadFile(local + "/copy/sub/data")
		if link, _ := os.Readlink(local + "/copy/link"); err != nil || !bytes.Equal(got, data) || link != "/etc" {
			t.Errorf("got %d of %d bytes and a link to %q: %v", len(got), len(data), link, err)
		}
		check(t, 6, "/missing does not exist", "cp shop:/missing "+local)
		check(t, 6, "/missing does not exist", "cp "+local+"/in shop:/missing/in")
		check(t, 1, "cannot replace the file /app", "cp "+local+"/in shop:/app")
		check(t, 1, "in-memory file system", "cp "+local+"/in shop:/dev/shm")
	})
	t.Run("roles", func(t *testing.T) {
		newUser(api.TokenCreate{Name: "other", Role: "admin", Projects: []string{"site"}}).launch(t, nil, "exec shop").exits(t, 6, "not found")
		viewer, ci := newUser(api.TokenCreate{Name: "viewer", Role: "viewer"}), newUser(api.TokenCreate{Name: "ci", Role: "deployer", Actions: []string{api.ActionDeploy}})
		for _, line := range []string{"exec shop", "run shop", "port-forward shop :8080", "cp shop:/app " + local, "cp " + local + " shop:/"} {
			viewer.launch(t, nil, line).exits(t, 5, "requires the deployer role")
			ci.launch(t, nil, line).exits(t, 5, "limited to the deploy scope")
		}
	})
	t.Run("revocation", func(t *testing.T) {
		v := newUser(api.TokenCreate{Name: "leaving", Role: "deployer"})
		shell, job := v.launch(t, nil, "exec shop -- /app sleep "+d.ID), v.launch(t, nil, "run shop -- sleep")
		shell.prints(t, "asleep")
		job.prints(t, "asleep")
		if err := c.client(t, owner).RevokeToken(t.Context(), "leaving"); err != nil {
			t.Fatal(err)
		}
		shell.exits(t, 5, "token was revoked")
		job.exits(t, 5, "token was revoked")
		awaitGone(t, "sleep "+d.ID)
		awaitNoRuns(t)
	})
	t.Run("audit", func(t *testing.T) {
		page, err := admin.Audit(t.Context(), client.AuditFilter{Action: "container"})
		var kinds []string
		for _, a := range page.Items {
			if a.Actor == "dev" && a.Project == "shop" && !slices.Contains(kinds, string(a.Action)+" "+a.Object) {
				kinds = append(kinds, string(a.Action)+" "+a.Object)
			}
		}
		slices.Sort(kinds)
		want := strings.ReplaceAll("container.download shop N,container.exec shop N,container.port_forward shop port 9000 N,"+
			"container.port_forward shop port 9001 N,container.run shop N,container.upload shop N", "N", "on "+owner.name)
		if got := strings.Join(kinds, ","); err != nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	})
	t.Run("the client or the node dies", func(t *testing.T) {
		u.launch(t, nil, "run shop -- sleep").prints(t, "asleep").send(t, syscall.SIGKILL)
		awaitNoRuns(t)
		job := u.launch(t, nil, "run shop -- sleep").prints(t, "asleep")
		owner.kill(t)
		job.exits(t, 3, "lost the connection to node "+owner.name)
		owner.start(t)
		awaitNoRuns(t)
	})
}
