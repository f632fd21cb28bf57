package provision

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
)

// PortCheck is one machine's part in a test of the network, which all new machines run at the same time. Each responds on the
// ports of a node with its ID, so that an address that leads to another machine is noticed.
type PortCheck struct {
	ID      string            `json:"id"`
	Listen  string            `json:"listen,omitempty"` // the address to listen on; "" for all
	Ports   []Port            `json:"ports"`
	Peers   map[string]string `json:"peers"`   // the IDs of the other new machines, by address
	Members []string          `json:"members"` // host:port of the TCP ports of existing nodes
	Within  time.Duration     `json:"within"`
}

// checkReachable runs a PortCheck on each of the machines.
func checkReachable(ctx context.Context, hosts []*Host, members []string) error {
	run, failures := rand.Text(), make([]error, len(hosts))
	var checks sync.WaitGroup
	for i, h := range hosts {
		check := PortCheck{ID: run + h.Name, Ports: nodePorts, Peers: map[string]string{}, Members: members, Within: 30 * time.Second}
		for _, other := range hosts {
			if other != h {
				check.Peers[other.Address] = run + other.Name
			}
		}
		text, _ := json.Marshal(check) // strings and numbers always encode
		checks.Go(func() {
			_, failures[i] = h.run(ctx, "check the network", "kontiki port-check "+quote(string(text)), nil)
		})
	}
	checks.Wait()
	return cmp.Or(failures...)
}

// Run returns an error unless this machine reaches every port of the others. It responds until each peer has reported that it
// is done, or the time is up.
func (c PortCheck) Run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Within)
	var responders sync.WaitGroup
	defer responders.Wait()
	defer cancel()
	done := make(chan string, 4*len(c.Peers)+1)
	for _, port := range c.Ports {
		respond, err := c.listen(ctx, port, done)
		if err != nil {
			return errs.New(errs.Conflict, "cannot listen on port %s: %w", port, err).WithHint("stop the program that uses it")
		}
		responders.Go(respond)
	}
	failed := c.reachAll(ctx)
	for address := range c.Peers {
		_, _ = exchange(ctx, c.Ports[0], address, c.ID) // without this notice, the peer only waits longer
	}
	for waiting := len(c.Peers); waiting > 0 && ctx.Err() == nil; waiting-- {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return failed
}

// listen returns the function that responds on a port until ctx ends. The first port must be TCP; it also receives the notices.
func (c PortCheck) listen(ctx context.Context, port Port, done chan<- string) (func(), error) {
	address := net.JoinHostPort(c.Listen, strconv.Itoa(port.Number))
	if port.Network == "udp" {
		conn, err := net.ListenPacket("udp", address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		return func() {
			for buf := make([]byte, 256); ; {
				_, from, err := conn.ReadFrom(buf)
				if err != nil {
					return
				}
				_, _ = conn.WriteTo([]byte(c.ID), from) // the peer asks again
			}
		}, nil
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })
	return func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			said, _ := converse(conn, c.ID) // the peer asks again
			for _, id := range c.Peers {
				if said == id && len(done) < cap(done) {
					done <- id
				}
			}
		}
	}, nil
}

// reachAll tries all ports at once, until each has responded or ctx ends.
func (c PortCheck) reachAll(ctx context.Context) error {
	var (
		tries       sync.WaitGroup
		mu          sync.Mutex
		unreachable []string
	)
	try := func(name string, reach func() error) {
		tries.Go(func() {
			for reach() != nil {
				if backoff.For(ctx, 200*time.Millisecond) != nil {
					mu.Lock()
					defer mu.Unlock()
					unreachable = append(unreachable, name)
					return
				}
			}
		})
	}
	for address, id := range c.Peers {
		for _, port := range c.Ports {
			try(address+" on "+port.String(), func() error {
				said, err := exchange(ctx, port, address, "?")
				if err == nil && said != id {
					err = fmt.Errorf("another machine has the address %s", address)
				}
				return err
			})
		}
	}
	for _, address := range c.Members {
		try(address, func() error {
			conn, err := (&net.Dialer{Timeout: exchangeTimeout}).DialContext(ctx, "tcp", address)
			if err == nil {
				_ = conn.Close() // nothing was sent
			}
			return err
		})
	}
	if tries.Wait(); len(unreachable) == 0 {
		return nil
	}
	slices.Sort(unreachable)
	return errs.New(errs.Conflict, "this machine cannot reach %s", strings.Join(unreachable, ", ")).
		WithHint("open these ports in the firewalls, or choose other addresses with --advertise")
}

const exchangeTimeout = 2 * time.Second

func exchange(ctx context.Context, port Port, address, message string) (string, error) {
	conn, err := (&net.Dialer{Timeout: exchangeTimeout}).DialContext(ctx, port.Network, net.JoinHostPort(address, strconv.Itoa(port.Number)))
	if err != nil {
		return "", err
	}
	return converse(conn, message)
}

// converse sends a message, reads one, and closes the connection.
func converse(conn net.Conn, message string) (string, error) {
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, message); err != nil {
		return "", err
	}
	buf := make([]byte, 256)
	n, err := conn.Read(buf)
	return string(buf[:n]), err
}
