//go:build faults

package systemtest

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/fsm"
)

// terminal is a CLI command in a pseudo-terminal. Its stdout holds what the terminal has displayed.
type terminal struct {
	*cliProcess
	pty, tty *os.File
}

func (u *cliUser) inTerminal(t *testing.T, line string) *terminal {
	t.Helper()
	pty, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(pty.Fd()), unix.TIOCGPTN)
	if err = cmp.Or(err, unix.IoctlSetPointerInt(int(pty.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = tty.Close(), pty.Close() })
	x := &terminal{&cliProcess{Cmd: u.command(t, strings.Fields(line)...)}, pty, tty}
	x.resize(t, 31, 101)
	x.Stdin, x.Stdout, x.Stderr, x.SysProcAttr = tty, tty, tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	go func() { _, _ = io.Copy(&x.stdout, pty) }()
	x.begin(t)
	return x
}

func (x *terminal) resize(t *testing.T, rows, columns uint16) {
	t.Helper()
	if err := unix.IoctlSetWinsize(int(x.pty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}); err != nil {
		t.Fatal(err)
	}
}

// press types keys and waits until the terminal displays a text.
func (x *terminal) press(t *testing.T, keys, text string) {
	t.Helper()
	if _, err := x.pty.WriteString(keys); err != nil {
		t.Fatal(err)
	}
	x.prints(t, text)
}

// psql reaches the Django application's database through exec in a terminal and through port-forward, both through a node
// that does not have the database. The nodes are unprivileged.
func TestDjangoExecAndPortForward(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	o := separateHosts(t, 2)
	o.env = func(n *node) []string { return map[string][]string{"n1": {"KONTIKI_LABELS=disk=ssd"}}[n.name] }
	for _, engine := range o.engines {
		importImage(t, engine, "django")
	}
	importImage(t, o.engines[0], "postgres")
	importImage(t, o.engines[0], "redis")
	a := newApplication(t, startCluster(t, 2, o), o.engines, "django")
	a.ends(t, a.start(t, "deploy", a.dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"), fsm.StatusActive)
	a.serves(t, host(a.project), "/", "v1") // creates an order
	u := a.cliUser(t, a.nodes[1], a.token)
	const orders = "SELECT 'orders:' || (count(*) > 0) FROM shop_order"

	t.Run("psql in a terminal", func(t *testing.T) {
		psql := u.inTerminal(t, "exec django db -it -- psql -U shop -P pager=off")
		psql.prints(t, "shop=#")
		psql.press(t, orders+";\r", "orders:true")
		psql.press(t, "\\! stty size\r", "31 101")
		psql.press(t, "\\! echo wait$((1+1)); until [ \"$(stty size)\" = '40 120' ]; do sleep 0.1; done; echo resized$((1+1))\r", "wait2")
		psql.resize(t, 40, 120)
		psql.prints(t, "resized2")
		psql.press(t, "DO $$ BEGIN RAISE NOTICE 'sleep%', 1; PERFORM pg_sleep(600); END $$;\r", "sleep1")
		psql.press(t, "\x03", "canceling statement due to user request")
		psql.press(t, "\\q\r", "")
		psql.exits(t, 0, "")
		if mode, err := unix.IoctlGetTermios(int(psql.tty.Fd()), unix.TCGETS); err != nil || mode.Lflag&unix.ECHO == 0 {
			t.Errorf("the terminal was not restored: %+v, %v", mode, err)
		}
	})
	t.Run("psql through port-forward", func(t *testing.T) {
		address, port, _ := net.SplitHostPort(u.launch(t, nil, "port-forward django db :5432").localAddress(t))
		psql := exec.CommandContext(t.Context(), filepath.Join(os.Getenv("KONTIKI_PG_BIN"), "psql"), "-XAt", "-h", address, "-p", port, "-U", "shop", "-c", orders)
		psql.Env = []string{"PGPASSWORD=hunter2"}
		if out, err := psql.CombinedOutput(); err != nil || string(out) != "orders:true\n" {
			t.Errorf("psql printed %q: %v", out, err)
		}
	})
	t.Run("run has the service's variables, network and volumes", func(t *testing.T) {
		for _, service := range []string{"worker", "migrate"} {
			if out := u.launch(t, nil, "run django "+service+" -- python3 -m django showmigrations shop").exits(t, 0, ""); !strings.Contains(out, "[X] 0001_initial") {
				t.Errorf("%s printed %q", service, out)
			}
		}
		shell := u.inTerminal(t, "run django db")
		shell.prints(t, "# ")
		shell.press(t, "echo version$(cat $PGDATA/PG_VERSION); exit 7\r", "version15")
		shell.exits(t, 7, "")
	})
	t.Run("cp uses volumes and the container's user", func(t *testing.T) {
		dir := t.TempDir()
		u.launch(t, nil, "cp django/db:/var/lib/postgresql/data/PG_VERSION "+dir).exits(t, 0, "")
		u.launch(t, nil, "cp "+dir+"/PG_VERSION django/web:/tmp/copy --replica 2").exits(t, 0, "")
		if out := u.launch(t, nil, "exec django web --replica 2 -- cat /tmp/copy").exits(t, 0, ""); out != "15\n" {
			t.Errorf("the copy contains %q", out)
		}
		u.launch(t, nil, "exec django web -- cat /tmp/copy").exits(t, 1, "No such file")
		u.launch(t, nil, "exec django -- true").exits(t, 1, "specify one of: db, migrate, redis, web, worker")
	})
	t.Run("revocation kills processes that ignore SIGHUP", func(t *testing.T) {
		token, err := a.client(t).CreateToken(t.Context(), api.TokenCreate{Name: "leaving", Role: "deployer"})
		if err != nil {
			t.Fatal(err)
		}
		shell := a.cliUser(t, a.nodes[0], token.Secret).inTerminal(t, "exec django db")
		shell.prints(t, "# ")
		shell.press(t, "trap '' HUP; sleep 4321 & echo started$((1+1)); sleep 4321\r", "started2")
		if err := a.client(t).RevokeToken(t.Context(), "leaving"); err != nil {
			t.Fatal(err)
		}
		shell.prints(t, "token was revoked").exits(t, 5, "")
		await(t, "the shell's processes have ended", time.Minute, func() error {
			out, err := exec.CommandContext(t.Context(), "docker", "--host", o.engines[0], "top", a.process(t, "db").container).Output()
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
	guide, err := os.ReadFile("../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, 2, options{engines: make([]string, 2), settings: map[string]any{"api_domain": "api.example.test"}})
	d := c.ends(t, c.image(t, "shop", appImage(t, "v1"), api.Spec{Health: quick(), Replicas: new(fsm.Replicas(1))}), fsm.StatusActive)
	entry := c.others(c.node(d.Instances[0].Node))[0]
	// The test's frontend has no TLS, so it sets what a request to https://api.example.test would have.
	backend := strings.Replace(backendIn(t, guide), "https if { ssl_fc }", "https\n  http-request set-header Host api.example.test", 1)
	backend = strings.Replace(backend, "on-marked-down shutdown-sessions", "", 1) + "  timeout check 10s\n" // the machine may be busy
	u := c.cliUser(t, entry, c.token)
	u.env[0] = "KONTIKI_SERVER=http://" + startHAProxy(t, backend, "/nonexistent", entry).ingress
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	p := u.launch(t, r, "exec shop -i -- /app pipe")
	fmt.Fprint(w, "before ")
	p.prints(t, "before")
	time.Sleep(65 * time.Second) // also longer than the API's and the session's own timeouts
	fmt.Fprint(w, "after")
	_ = w.Close()
	if out := p.exits(t, 0, ""); out != "before after" {
		t.Errorf("got %q", out)
	}
}
