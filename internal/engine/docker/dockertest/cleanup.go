package dockertest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// bridgeFile is the file in an engine's directory that holds the name of its network bridge.

const bridgeFile = "bridge"

// link creates a bridge with its own subnet for the engine in dir.
func link(t testing.TB, dir string) (name string) {
	t.Helper()
	name = "kt" + strings.ToLower(rand.Text()[:8])
	if err := os.WriteFile(filepath.Join(dir, bridgeFile), []byte(name), 0o600); err != nil {
		t.Fatal(err)
	}
	subnet, err := freeSubnet()
	if err != nil {
		t.Fatal(err)
	}
	// Without a fixed MAC address, a bridge takes the MAC address of one of the containers' links. When that link is
	// removed, the bridge drops the responses of the other containers.
	const hardware = "02:42:00:00:00:01"
	for _, args := range [][]string{{"link", "add", name, "address", hardware, "type", "bridge"}, {"addr", "add", subnet, "dev", name}, {"link", "set", name, "up"}} {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			t.Fatalf("ip %v: %v: %s", args, err, out)
		}
	}
	return name
}

const subnets = 32 * 256 // 10.214.0.0/24 to 10.245.255.0/24

var (
	subnetMu   sync.Mutex
	nextSubnet = os.Getpid() * 7 % subnets
	heldNets   []net.Listener // held until this process exits
)

// freeSubnet returns an address in a subnet that no interface or other process uses. It reserves the subnet with an
// abstract Unix socket, which is released when the process exits.
func freeSubnet() (string, error) {
	subnetMu.Lock()
	defer subnetMu.Unlock()
	taken, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}
	for range subnets {
		n := nextSubnet
		nextSubnet = (nextSubnet + 1) % subnets
		address := net.IPv4(10, byte(214+n/256), byte(n%256), 1)
		if within(taken, address) {
			continue
		}
		holder, err := net.Listen("unix", fmt.Sprintf("@kontiki/subnet/%d", n))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return "", err
		}
		heldNets = append(heldNets, holder)
		return address.String() + "/24", nil
	}
	return "", errors.New("no free subnet")
}

func within(nets []net.Addr, address net.IP) bool {
	for _, a := range nets {
		if n, ok := a.(*net.IPNet); ok && n.Contains(address) {
			return true
		}
	}
	return false
}

// removeLeftovers removes what a stopped or killed engine left behind besides files: its bridge, containerd and containers.
func removeLeftovers(dir string) error {
	for _, pid := range processesOf(dir) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
	}
	name, err := os.ReadFile(filepath.Join(dir, bridgeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // no bridge was created
	}
	if err != nil {
		return err
	}
	if _, err := net.InterfaceByName(string(name)); err != nil {
		return nil // already removed, or never created
	}
	if out, err := exec.Command("ip", "link", "del", string(name)).CombinedOutput(); err != nil {
		return fmt.Errorf("remove bridge %s: %w: %s", name, err, out)
	}
	return nil
}

// processesOf returns the processes of the engine in dir: its programs, found by a path in their arguments, and its
// containers' processes, found by their cgroups.
func processesOf(dir string) (pids []int) {
	var ids []string
	containers, _ := os.ReadDir(filepath.Join(dir, "data", "containers")) // absent if it never ran a container
	for _, c := range containers {
		ids = append(ids, c.Name())
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, p := range processes {
		command, _ := os.ReadFile(filepath.Join(p, "cmdline")) // the process may have exited
		groups, _ := os.ReadFile(filepath.Join(p, "cgroup"))
		if isOf(dir, string(command), programs...) || slices.ContainsFunc(ids, func(id string) bool { return strings.Contains(string(groups), id) }) {
			pid, _ := strconv.Atoi(filepath.Base(p)) // the name is a PID
			pids = append(pids, pid)
		}
	}
	return pids
}

var programs = []string{"dockerd", "containerd", "containerd-shim", "containerd-shim-runc-v2", "docker-proxy"}

// isOf reports whether a command line runs one of the programs with a path in dir.
func isOf(dir, command string, programs ...string) bool {
	program, args, _ := strings.Cut(command, "\x00")
	return slices.Contains(programs, filepath.Base(program)) && strings.Contains(args, dir+"/")
}

// running reports whether the given program of the engine in dir is running.
func running(dir, program string) bool {
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	return slices.ContainsFunc(commands, func(file string) bool {
		command, _ := os.ReadFile(file) // the process may have exited
		return isOf(dir, string(command), program)
	})
}
