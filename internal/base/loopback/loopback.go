// Package loopback gives addresses of this machine that stay a process's own while nobody listens on them.
//
// A port that the kernel chose for a listener is anybody's as soon as the listener is closed: the kernel gives the same ones
// to connections that go out. Whoever kills a server and starts it again on its address, or tells others the address before
// the server listens, needs one from here.
package loopback

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// The ports are of a range below the one that Linux gives to connections by default (ip_local_port_range begins at 32768).
const (
	firstPort = 20000
	ports     = 12000
)

var (
	mu   sync.Mutex
	next = rand.IntN(ports)
	held []net.Listener // for as long as this process runs
)

// Address gives a host:port of 127.0.0.1 that nobody listens on. No other call gives the same one while this process runs,
// in whatever process of the machine it is made: each port is held by an abstract Unix socket, which ends with the process.
func Address() (string, error) {
	mu.Lock()
	defer mu.Unlock()
	for range ports {
		port := firstPort + next
		next = (next + 1) % ports
		addr := fmt.Sprintf("127.0.0.1:%d", port)
		if free, err := hold(port, addr); err != nil || free {
			return addr, err
		}
	}
	return "", fmt.Errorf("find a free port: every one from %d to %d is taken", firstPort, firstPort+ports-1)
}

// Take gives the host:port of 127.0.0.1 with a port, as Address does; "" when the port is not free.
func Take(port int) (string, error) {
	mu.Lock()
	defer mu.Unlock()
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	free, err := hold(port, addr)
	if err != nil || !free {
		return "", err
	}
	return addr, nil
}

// hold reports whether the port was free and is this process's now.
func hold(port int, addr string) (bool, error) {
	holder, err := net.Listen("unix", fmt.Sprintf("@kontiki/port/%d", port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("hold port %d: %w", port, err)
	}
	l, err := net.Listen("tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) { // somebody who does not ask here has it
		return false, holder.Close()
	}
	if err != nil {
		return false, fmt.Errorf("try port %d: %w", port, errors.Join(err, holder.Close()))
	}
	held = append(held, holder)
	return true, l.Close()
}
