package access

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func sendSignal(t *testing.T, p *harness.CLIProcess, s syscall.Signal) *harness.CLIProcess {
	t.Helper()
	if err := p.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
	return p
}

// localAddress waits until port-forward listens, and returns its address.
func localAddress(t *testing.T, p *harness.CLIProcess) string {
	t.Helper()
	return strings.Fields(p.Prints(t, "\n").Out.String())[2]
}

// exec, run, port-forward and cp work through a node that does not have the container, on an image without a shell.
func TestExecRunForwardAndCopy(t *testing.T) {
	t.Parallel()
	faults, points := t.TempDir(), []string{"docker.exec.before", "docker.exec.after", "docker.signal.before", "docker.signal.after", "docker.extract.before", "docker.extract.after"}
	c := harness.StartCluster(t, 2, harness.Options{Engines: make([]string, 2), Env: func(*harness.Node) []string {
		return []string{"KONTIKI_FAULT_DIR=" + faults, "KONTIKI_FAULT=" + strings.Join(points, "=error,") + "=error"}
	}})
	deploying := c.DeployImage(t, "shop", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck(), Replicas: new(fsm.Replicas(1)), Env: map[string]string{"COLOR": "green"}})
	c.Publish(t, "site", "v1") // its server also keeps the image of the helper containers
	d := c.AwaitStatus(t, deploying, fsm.StatusActive)
	owner := c.Node(d.Instances[0].Node)
	entry := c.Others(owner)[0]
	admin, target := c.Client(t, entry), api.ExecTarget{Project: "shop"}
	newUser := func(in api.TokenCreate) *harness.CLIUser {
		created, err := admin.CreateToken(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		return c.CLIUser(t, entry, created.Secret)
	}
	u := newUser(api.TokenCreate{Name: "dev", Role: "deployer", Projects: []string{"shop", "site"}})
	check := func(t *testing.T, code int, stderr, line string) string {
		t.Helper()
		return u.Launch(t, nil, line).Exits(t, code, stderr)
	}
	awaitGone := func(t *testing.T, command string) {
		t.Helper()
		harness.Await(t, command+" has ended", time.Minute, func() error {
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
		harness.Await(t, "the one-off containers are removed", time.Minute, func() error {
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
			sendSignal(t, u.Launch(t, nil, "run shop -- sleep").Prints(t, "asleep"), syscall.SIGUSR1).Exits(t, 1, "injected fault")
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
			if got := u.Launch(t, bytes.NewReader(data), line).Exits(t, 0, ""); got != string(data) {
				t.Errorf("%s returned %d bytes that differ from its %d bytes of input", line, len(got), len(data))
			}
		}
		if got := u.Launch(t, bytes.NewReader(data), "exec shop -i -- /app say out err").Exits(t, 0, "err\n"); got != "out\n" {
			t.Errorf("a command that does not read its input printed %q", got)
		}
		check(t, 127, "the image has no shell", "exec shop")
		check(t, 127, "the image has no shell", "run shop")
		check(t, 127, "command not found in the container: psql", "exec shop -- psql")
		check(t, 1, "static site", "exec site")
	})
	t.Run("a signal overtakes unread input", func(t *testing.T) {
		sendSignal(t, u.Launch(t, rand.Reader, "exec shop -i -- /app sleep").Prints(t, "asleep"), syscall.SIGTERM).Exits(t, 143, "")
	})
	t.Run("an interrupted input does not look complete", func(t *testing.T) {
		hangups := make(chan os.Signal, 1)
		signal.Notify(hangups, syscall.SIGHUP) // under nohup, the CLI would otherwise inherit that it is ignored
		defer signal.Stop(hangups)
		for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT} {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			command := "commit /partial-" + d.ID
			p := u.Launch(t, r, "exec shop -i -- /app "+command).Prints(t, "reading")
			sendSignal(t, p, sig)
			if err := errors.Join(r.Close(), w.Close()); err != nil { // the signal ends the producer too
				t.Fatal(err)
			}
			p.Exits(t, 130, "")
			awaitGone(t, command)
			check(t, 1, "no such file", "exec shop -- /app cat /partial-"+d.ID)
		}
	})
	t.Run("port-forward", func(t *testing.T) {
		for _, address := range []string{":9000", "127.0.0.1:9001"} {
			u.Launch(t, nil, "exec shop -- /app echo "+address).Prints(t, "listening")
			conn, err := net.Dial("tcp", localAddress(t, u.Launch(t, nil, "port-forward shop "+address[strings.Index(address, ":"):])))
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
		newUser(api.TokenCreate{Name: "other", Role: "admin", Projects: []string{"site"}}).Launch(t, nil, "exec shop").Exits(t, 6, "not found")
		viewer, ci := newUser(api.TokenCreate{Name: "viewer", Role: "viewer"}), newUser(api.TokenCreate{Name: "ci", Role: "deployer", Actions: []string{api.ActionDeploy}})
		for _, line := range []string{"exec shop", "run shop", "port-forward shop :8080", "cp shop:/app " + local, "cp " + local + " shop:/"} {
			viewer.Launch(t, nil, line).Exits(t, 5, "requires the deployer role")
			ci.Launch(t, nil, line).Exits(t, 5, "limited to the deploy scope")
		}
	})
	t.Run("revocation", func(t *testing.T) {
		v := newUser(api.TokenCreate{Name: "leaving", Role: "deployer"})
		shell, job := v.Launch(t, nil, "exec shop -- /app sleep "+d.ID), v.Launch(t, nil, "run shop -- sleep")
		shell.Prints(t, "asleep")
		job.Prints(t, "asleep")
		if err := c.Client(t, owner).RevokeToken(t.Context(), "leaving"); err != nil {
			t.Fatal(err)
		}
		shell.Exits(t, 5, "token was revoked")
		job.Exits(t, 5, "token was revoked")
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
			"container.port_forward shop port 9001 N,container.run shop N,container.upload shop N", "N", "on "+owner.Name)
		if got := strings.Join(kinds, ","); err != nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	})
	t.Run("the client or the node dies", func(t *testing.T) {
		sendSignal(t, u.Launch(t, nil, "run shop -- sleep").Prints(t, "asleep"), syscall.SIGKILL)
		awaitNoRuns(t)
		job := u.Launch(t, nil, "run shop -- sleep").Prints(t, "asleep")
		owner.Kill(t)
		job.Exits(t, 3, "lost the connection to node "+owner.Name)
		owner.Start(t)
		awaitNoRuns(t)
	})
}
