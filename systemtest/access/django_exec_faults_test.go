//go:build faults

package access

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// psql reaches the Django application's database through exec in a terminal and through port-forward, both through a node
// that does not have the database. The nodes are unprivileged.
func TestDjangoExecAndPortForward(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 2)
	o.Env = func(n *harness.Node) []string { return map[string][]string{"n1": {"KONTIKI_LABELS=disk=ssd"}}[n.Name] }
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, "django")
	}
	harness.ImportImage(t, o.Engines[0], "postgres")
	harness.ImportImage(t, o.Engines[0], "redis")
	a := harness.NewApplication(t, harness.StartCluster(t, 2, o), o.Engines, "django")
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"), fsm.StatusActive)
	a.AwaitServing(t, harness.Host(a.Project), "/", "v1") // creates an order
	u := a.CLIUser(t, a.Nodes[1], a.Token)
	const orders = "SELECT 'orders:' || (count(*) > 0) FROM shop_order"

	t.Run("psql in a terminal", func(t *testing.T) {
		psql := u.InTerminal(t, "exec django db -it -- psql -U shop -P pager=off")
		psql.Prints(t, "shop=#")
		psql.Press(t, orders+";\r", "orders:true")
		psql.Press(t, "\\! stty size\r", "31 101")
		psql.Press(t, "\\! echo wait$((1+1)); until [ \"$(stty size)\" = '40 120' ]; do sleep 0.1; done; echo resized$((1+1))\r", "wait2")
		psql.Resize(t, 40, 120)
		psql.Prints(t, "resized2")
		psql.Press(t, "DO $$ BEGIN RAISE NOTICE 'sleep%', 1; PERFORM pg_sleep(600); END $$;\r", "sleep1")
		psql.Press(t, "\x03", "canceling statement due to user request")
		psql.Press(t, "\\q\r", "")
		psql.Exits(t, 0, "")
		if mode, err := unix.IoctlGetTermios(int(psql.TTY.Fd()), unix.TCGETS); err != nil || mode.Lflag&unix.ECHO == 0 {
			t.Errorf("the terminal was not restored: %+v, %v", mode, err)
		}
	})
	t.Run("psql through port-forward", func(t *testing.T) {
		address, port, _ := net.SplitHostPort(localAddress(t, u.Launch(t, nil, "port-forward django db :5432")))
		psql := exec.CommandContext(t.Context(), filepath.Join(os.Getenv("KONTIKI_PG_BIN"), "psql"), "-XAt", "-h", address, "-p", port, "-U", "shop", "-c", orders)
		psql.Env = []string{"PGPASSWORD=hunter2"}
		if out, err := psql.CombinedOutput(); err != nil || string(out) != "orders:true\n" {
			t.Errorf("psql printed %q: %v", out, err)
		}
	})
	t.Run("run has the service's variables, network and volumes", func(t *testing.T) {
		for _, service := range []string{"worker", "migrate"} {
			if out := u.Launch(t, nil, "run django "+service+" -- python3 -m django showmigrations shop").Exits(t, 0, ""); !strings.Contains(out, "[X] 0001_initial") {
				t.Errorf("%s printed %q", service, out)
			}
		}
		shell := u.InTerminal(t, "run django db")
		shell.Prints(t, "# ")
		shell.Press(t, "echo version$(cat $PGDATA/PG_VERSION); exit 7\r", "version15")
		shell.Exits(t, 7, "")
	})
	t.Run("cp uses volumes and the container's user", func(t *testing.T) {
		dir := t.TempDir()
		u.Launch(t, nil, "cp django/db:/var/lib/postgresql/data/PG_VERSION "+dir).Exits(t, 0, "")
		u.Launch(t, nil, "cp "+dir+"/PG_VERSION django/web:/tmp/copy --replica 2").Exits(t, 0, "")
		if out := u.Launch(t, nil, "exec django web --replica 2 -- cat /tmp/copy").Exits(t, 0, ""); out != "15\n" {
			t.Errorf("the copy contains %q", out)
		}
		u.Launch(t, nil, "exec django web -- cat /tmp/copy").Exits(t, 1, "No such file")
		u.Launch(t, nil, "exec django -- true").Exits(t, 1, "specify one of: db, migrate, redis, web, worker")
	})
	t.Run("revocation kills processes that ignore SIGHUP", func(t *testing.T) {
		token, err := a.Client(t).CreateToken(t.Context(), api.TokenCreate{Name: "leaving", Role: "deployer"})
		if err != nil {
			t.Fatal(err)
		}
		shell := a.CLIUser(t, a.Nodes[0], token.Secret).InTerminal(t, "exec django db")
		shell.Prints(t, "# ")
		shell.Press(t, "trap '' HUP; sleep 4321 & echo started$((1+1)); sleep 4321\r", "started2")
		if err := a.Client(t).RevokeToken(t.Context(), "leaving"); err != nil {
			t.Fatal(err)
		}
		shell.Prints(t, "token was revoked").Exits(t, 5, "")
		harness.Await(t, "the shell's processes have ended", time.Minute, func() error {
			out, err := exec.CommandContext(t.Context(), "docker", "--host", o.Engines[0], "top", a.Process(t, "db").Container).Output()
			if err != nil || strings.Contains(string(out), "sleep 4321") {
				return fmt.Errorf("%s%v", out, err)
			}
			return nil
		})
	})
}

// Through the manual's HAProxy configuration, a session outlasts the idle timeout of 10 s, and its input can be half-closed.
func TestSystemExecThroughHAProxy(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, 2, harness.Options{Engines: make([]string, 2), Settings: map[string]any{"api_domain": "api.example.test"}})
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck(), Replicas: new(fsm.Replicas(1))}), fsm.StatusActive)
	entry := c.Others(c.Node(d.Instances[0].Node))[0]
	// The test's frontend has no TLS, so it sets what a request to https://api.example.test would have.
	backend := strings.Replace(harness.BackendIn(t, guide), "https if { ssl_fc }", "https\n  http-request set-header Host api.example.test", 1)
	backend = strings.Replace(backend, "on-marked-down shutdown-sessions", "", 1) + "  timeout check 10s\n" // the machine may be busy
	u := c.CLIUser(t, entry, c.Token)
	u.Env[0] = "KONTIKI_SERVER=http://" + harness.StartHAProxy(t, backend, "/nonexistent", entry).IngressAddr
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	p := u.Launch(t, r, "exec shop -i -- /app pipe")
	fmt.Fprint(w, "before ")
	p.Prints(t, "before")
	time.Sleep(65 * time.Second) // also longer than the API's and the session's own timeouts
	fmt.Fprint(w, "after")
	_ = w.Close()
	if out := p.Exits(t, 0, ""); out != "before after" {
		t.Errorf("got %q", out)
	}
}
