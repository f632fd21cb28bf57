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

// What an engine has beside the files of its folder: a bridge, which is named in there, and processes.

const bridgeFile = "bridge"

// link makes a bridge with a subnet of its own for the engine in the folder.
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
	// Without a hardware address of its own a bridge has that of a container's link, and loses the others' answers when that goes.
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
	heldNets   []net.Listener // for as long as this process runs
)

// freeSubnet gives an address with its subnet that no interface is in and no other process of the machine was given: each is
// held by an abstract Unix socket, which ends with the process.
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
	return "", errors.New("every subnet is taken")
}

func within(nets []net.Addr, address net.IP) bool {
	for _, a := range nets {
		if n, ok := a.(*net.IPNet); ok && n.Contains(address) {
			return true
		}
	}
	return false
}

// endLeft ends what an engine that has ended, or was killed, has left besides files: its bridge, containerd, containers.
func endLeft(dir string) error {
	for _, pid := range processesOf(dir) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // one that has ended is what is wanted
	}
	name, err := os.ReadFile(filepath.Join(dir, bridgeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it came to none
	}
	if err != nil {
		return err
	}
	if _, err := net.InterfaceByName(string(name)); err != nil {
		return nil // it is gone, or was never made
	}
	if out, err := exec.Command("ip", "link", "del", string(name)).CombinedOutput(); err != nil {
		return fmt.Errorf("remove bridge %s: %w: %s", name, err, out)
	}
	return nil
}

// processesOf finds the processes of the engine in a folder: its programs that were started with a path in it, and those of its
// containers, by their control groups.
func processesOf(dir string) (pids []int) {
	var ids []string
	containers, _ := os.ReadDir(filepath.Join(dir, "data", "containers")) // one that never ran any has none
	for _, c := range containers {
		ids = append(ids, c.Name())
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is a good one
	for _, p := range processes {
		command, _ := os.ReadFile(filepath.Join(p, "cmdline")) // it may have ended
		groups, _ := os.ReadFile(filepath.Join(p, "cgroup"))
		if isOf(dir, string(command), programs...) || slices.ContainsFunc(ids, func(id string) bool { return strings.Contains(string(groups), id) }) {
			pid, _ := strconv.Atoi(filepath.Base(p)) // it is a number
			pids = append(pids, pid)
		}
	}
	return pids
}

var programs = []string{"dockerd", "containerd", "containerd-shim", "containerd-shim-runc-v2", "docker-proxy"}

// isOf reports whether a command line is one of the programs with a path in the folder.
func isOf(dir, command string, programs ...string) bool {
	program, args, _ := strings.Cut(command, "\x00")
	return slices.Contains(programs, filepath.Base(program)) && strings.Contains(args, dir+"/")
}

// running reports whether the program of the engine in the folder runs.
func running(dir, program string) bool {
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is a good one
	return slices.ContainsFunc(commands, func(file string) bool {
		command, _ := os.ReadFile(file) // it may have ended
		return isOf(dir, string(command), program)
	})
}
