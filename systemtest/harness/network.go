package harness

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/testtier"
)

// LAN is a set of machines with separate addresses, connected by a wire. Each machine is a network namespace. Clients
// and users run in the test's own namespace.
//
// The namespaces are unnamed and invisible from outside. The kernel removes each when its last process exits, so a
// killed test leaves none behind.
type LAN struct {
	*Wire
	pid      int    // the test process, through which the namespaces are entered
	machines int    // including the test's own
	Seed     uint64 // seeds packet loss and the tests' random choices
}

const insideNetwork = "KONTIKI_TEST_IN_NETWORK"

// InNetwork runs a test on an isolated network. The test runs in a child process, because the whole process must start
// in the new network namespace.
func InNetwork(t *testing.T, test func(t *testing.T, n *LAN)) {
	t.Helper()
	if os.Getenv(insideNetwork) == "" {
		inProcess(t)
		return
	}
	seed := RandomSeed(t)
	n := &LAN{Wire: newWire(t, seed), pid: os.Getpid(), Seed: seed}
	if err := n.plugIn(); err != nil {
		t.Fatal(err)
	}
	test(t, n)
}

func inProcess(t *testing.T) {
	t.Helper()
	testtier.Slow(t)
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.run=^" + t.Name() + "$", "-test.v", "-test.count=1"}
	if end, ok := t.Deadline(); ok {
		args = append(args, "-test.timeout="+(time.Until(end)*9/10).String()) // time out first, so that the child prints where it hangs
	}
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), insideNetwork+"=1", "KONTIKI_BINARY="+path)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); errors.Is(err, syscall.EPERM) {
		t.Fatal("this test makes network namespaces: it needs root")
	} else if err != nil {
		t.Fatalf("the test in its network: %v", err)
	}
}

// machine adds a machine to the network. It returns its address and the command prefix for running programs on it.
func (n *LAN) machine(t testing.TB) (address string, enter []string) {
	t.Helper()
	type made struct {
		namespace *os.File
		err       error
	}
	done := make(chan made)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread changes namespace and must exit with this function
		var m made
		if m.err = unix.Unshare(unix.CLONE_NEWNET); m.err == nil {
			if m.namespace, m.err = os.Open("/proc/thread-self/ns/net"); m.err == nil {
				m.err = n.plugIn()
			}
		}
		done <- m
	}()
	m := <-done
	if m.err != nil {
		t.Fatalf("make a machine of the network: %v", m.err)
	}
	t.Cleanup(func() { _ = m.namespace.Close() }) // only kept the namespace alive
	return addressOf(n.machines - 1).String(), []string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", n.pid, m.namespace.Fd()), "--"}
}

// place puts a node on a machine of its own, where it has the usual ports.
func (n *LAN) place(t testing.TB, m *Node) {
	t.Helper()
	address, enter := n.machine(t)
	m.Enter, m.host = enter, n.machines-1
	m.Ports = Ports{net.JoinHostPort(address, "7401"), net.JoinHostPort(address, "7400"), net.JoinHostPort(address, "7480"), net.JoinHostPort(address, "7443")}
}

// addressOf returns a machine's address by its number, and hostOf does the reverse. The test is machine 0.
func addressOf(host int) net.IP { return net.IPv4(10, 77, 0, byte(1+host)) }

func hostOf(address [4]byte) int {
	if [3]byte(address[:3]) != [3]byte{10, 77, 0} {
		return -1
	}
	return int(address[3]) - 1
}

// plugIn connects the calling thread's network namespace to the wire.
func (n *LAN) plugIn() error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun, which carries what is sent: %w", err)
	}
	request, err := unix.NewIfreq("kontiki0")
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("make an interface: %w", err), unix.Close(fd))
	}
	for _, args := range [][]string{
		{"link", "set", "lo", "up"},
		{"addr", "add", addressOf(n.machines).String() + "/24", "dev", "kontiki0"},
		{"link", "set", "kontiki0", "up"},
	} {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			return errors.Join(fmt.Errorf("ip %v: %w: %s", args, err, bytes.TrimSpace(out)), unix.Close(fd))
		}
	}
	n.plug(os.NewFile(uintptr(fd), "kontiki0")) // reads wait for packets without blocking a thread
	n.machines++
	return nil
}
