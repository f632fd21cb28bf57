package dockertest

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/testtier"
)

const insideNamespace = "KONTIKI_TEST_IN_NAMESPACE"

// LANGateway is the address of a test that uses InNamespace. It is the default gateway and the DNS server of the hosts
// that NewHost creates.
var LANGateway = netip.MustParseAddr("10.78.0.1")

// InNamespace isolates a top-level test from the machine's network, firewall and /run. The first call runs the test again
// in a child process, with env added to its environment, and returns false. In the child it returns true:
//
//	if !dockertest.InNamespace(t) {
//		return
//	}
//
// Every test that uses the project network must call InNamespace, because the network's guard container writes firewall
// rules.
func InNamespace(t *testing.T, env ...string) bool {
	t.Helper()
	testtier.Slow(t)
	if os.Getenv(insideNamespace) != "" {
		if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=755"); err != nil {
			t.Fatalf("mount /run: %v", err)
		}
		(&Namespace{}).IP(t, "link set lo up", "link add lan address 02:42:00:00:00:02 type bridge", "addr add "+LANGateway.String()+"/24 dev lan", "link set lan up")
		return true
	}
	args := []string{"-test.run=^" + t.Name() + "$", "-test.count=1", fmt.Sprint("-test.v=", testing.Verbose()),
		"-test.skip=" + flag.Lookup("test.skip").Value.String()}
	if end, ok := t.Deadline(); ok {
		args = append(args, "-test.timeout="+(time.Until(end)*9/10).String()) // time out first, so that the child prints where it hangs
	}
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = slices.Concat(os.Environ(), env, []string{insideNamespace + "=1", "DOCKER_HOST=unix:///run/no-engine.sock"})
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); errors.Is(err, syscall.EPERM) {
		t.Fatal("this test creates network namespaces, which requires root")
	} else if err != nil {
		t.Fatalf("the test failed in its namespace: %v", err)
	}
	return false
}

// Namespace is a network namespace of a test that runs InNamespace. The zero value is the namespace of the test
// process.
type Namespace struct {
	Path string     // file that opens the namespace; "" for the test's own
	Addr netip.Addr // LAN address, for a namespace created by NewHost
}

// NewNamespace creates a network namespace that has only its loopback interface.
func NewNamespace(t testing.TB) *Namespace {
	t.Helper()
	requireNamespace(t)
	var file *os.File
	err := onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			file, err = os.Open("/proc/thread-self/ns/net")
		}
		return err
	})
	if err != nil {
		t.Fatalf("create a network namespace: %v", err)
	}
	t.Cleanup(func() { _ = file.Close() }) // the file only keeps the namespace alive
	n := &Namespace{Path: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), file.Fd())}
	n.IP(t, "link set lo up")
	return n
}

var hosts atomic.Int32

// NewHost creates a namespace with the interface eth0 on the test's LAN.
func NewHost(t testing.TB) *Namespace {
	t.Helper()
	n, number := NewNamespace(t), hosts.Add(1)
	addr := LANGateway.As4()
	addr[3] += byte(number)
	n.Addr = netip.AddrFrom4(addr)
	port := fmt.Sprint("host", number)
	(&Namespace{}).IP(t, "link add "+port+" type veth peer name eth0 netns "+n.Path, "link set "+port+" master lan up")
	n.IP(t, "addr add "+n.Addr.String()+"/24 dev eth0", "link set eth0 up", "route add default via "+LANGateway.String())
	return n
}

// SetConnected connects a host to the LAN, or disconnects it. The host's kernel does not notice.
func (n *Namespace) SetConnected(t testing.TB, connected bool) {
	t.Helper()
	port := fmt.Sprint("host", n.Addr.As4()[3]-LANGateway.As4()[3])
	(&Namespace{}).IP(t, "link set "+port+map[bool]string{true: " master lan", false: " nomaster"}[connected])
}

// NamespaceOf returns the network namespace of a running container.
func NamespaceOf(t testing.TB, host, container string) *Namespace {
	t.Helper()
	requireNamespace(t)
	var c struct{ State struct{ Pid int } }
	list(t, host, "/containers/"+container+"/json", &c)
	if c.State.Pid == 0 {
		t.Fatalf("container %s is not running", container)
	}
	return &Namespace{Path: fmt.Sprintf("/proc/%d/ns/net", c.State.Pid)}
}

func requireNamespace(t testing.TB) {
	t.Helper()
	if os.Getenv(insideNamespace) == "" {
		t.Fatal("this test must call dockertest.InNamespace first")
	}
}

// Enter returns the command prefix that runs a program in the namespace.
func (n *Namespace) Enter() []string {
	if n.Path == "" {
		return nil
	}
	return []string{"nsenter", "--net=" + n.Path, "--"}
}

// Run runs a program in the namespace with the given input, and returns its output.
func (n *Namespace) Run(t testing.TB, input string, command ...string) string {
	t.Helper()
	requireNamespace(t)
	command = append(n.Enter(), command...)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%q with the input %q: %v: %s", command, input, err, out)
	}
	return string(out)
}

// IP runs commands of the ip program in the namespace.
func (n *Namespace) IP(t testing.TB, commands ...string) {
	t.Helper()
	n.Run(t, strings.Join(commands, "\n"), "ip", "-batch", "-")
}

// Do calls f on a thread in the namespace. Sockets that f creates on that thread belong to the namespace.
func (n *Namespace) Do(f func() error) error {
	if n.Path == "" {
		return f()
	}
	return onThread(func() error {
		file, err := os.Open(n.Path)
		if err != nil {
			return err
		}
		defer file.Close()
		if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		return f()
	})
}

// onThread calls f on a thread that may change its network namespace, and restores the namespace afterwards. Ending the
// thread instead would send Pdeathsig to the processes that the thread started earlier.
func onThread(f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer home.Close()
	err = f()
	if failed := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); failed != nil {
		panic(failed) // the test would go on in the wrong namespace
	}
	runtime.UnlockOSThread()
	return err
}

// StartEngine starts an engine in the namespace, with its default bridge and firewall rules as on a real host. release is
// Trixie, Forky, or "" for KONTIKI_TEST_ENGINE or else the installed engine. settings are additional members of daemon.json, such as "icc":false.
func (n *Namespace) StartEngine(t testing.TB, release string, settings ...string) *Daemon {
	t.Helper()
	requireNamespace(t)
	system := ""
	if release != "" {
		system = engineOf(t, release)
	} else if release = os.Getenv("KONTIKI_TEST_ENGINE"); release != "" {
		if system = engineOf(t, release); system == "" {
			t.Fatalf("KONTIKI_TEST_ENGINE must be %s or %s, and requires scripts/setup newer", Trixie, Forky)
		}
	}
	return start(t, n, "", system, "{"+strings.Join(append(settings, fmt.Sprintf(`"dns":[%q]`, LANGateway)), ",")+"}")
}

// StartRemappedEngine is like StartEngine, with userns-remap. Its subordinate IDs exist only in the test's mount namespace.
func (n *Namespace) StartRemappedEngine(t testing.TB, release string) *Daemon {
	t.Helper()
	requireNamespace(t)
	for target, ids := range map[string]string{"/etc/subuid": "daemon:165536:65536\n", "/etc/subgid": "daemon:296608:65536\n"} {
		file := filepath.Join(t.TempDir(), "ids")
		if err := errors.Join(os.WriteFile(file, []byte(ids), 0o600), unix.Mount(file, target, "", unix.MS_BIND, "")); err != nil {
			t.Fatalf("mount %s: %v", target, err)
		}
	}
	return n.StartEngine(t, release, `"userns-remap":"daemon"`)
}
