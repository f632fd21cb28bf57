package member

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Two processes that run as the same node, one from a data directory and one from a copy of it, could both vote in one
// term. A node therefore refuses to start while another process responds at its previous address, or at an address that
// the other nodes have for it. A node that has moved or has no leader keeps checking (see address_change.go).

// CheckDuplicateAt returns errs.IdentityMismatch if another process responds as the node at addr. It must be
// called before this process listens.
func CheckDuplicateAt(node, addr string, keys *pki.Bundle) error {
	d := tls.Dialer{NetDialer: &net.Dialer{}, Config: keys.ClientTLS(node, cluster.ProtoRaft)}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		// Either no process listens there, or an unrelated process does. Open detects the latter when it binds the
		// port.
		return nil
	}
	_ = conn.Close() // nothing was sent
	return duplicateNodeError(node, addr)
}

// startupDialTimeout is the dial timeout at startup, so that a machine that is down does not delay this node.
const startupDialTimeout = time.Second

// CheckDuplicateAtPeers checks, before Raft starts, that the other nodes cannot reach another process that runs as this
// node. A copy of the data may have been started at another address since this node last ran. Each peer probes the
// addresses that it knows, and responds with errs.IdentityMismatch if it finds such a process. In a large cluster, two responses
// suffice. Slow peers are skipped, because the check is repeated while the node runs.
func (b *AddressBook) CheckDuplicateAtPeers(ctx context.Context, ownAddr string, keys *pki.Bundle) error {
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	client := cluster.Visitor(keys, startupDialTimeout)
	defer client.CloseIdleConnections()
	self := announcement{Addr: ownAddr, Process: rand.Text()} // a random ID that matches no real process
	var waiting []string
	for id, addrs := range b.all() { // in random order
		for _, addr := range addrs {
			if id != b.node {
				waiting = append(waiting, peer.URL(id, addr))
			}
		}
	}
	responses, pending := make(chan error), 0
	ask := func(count int) {
		for ; count > 0 && len(waiting) > 0 && ctx.Err() == nil; count-- {
			url := waiting[0]
			waiting, pending = waiting[1:], pending+1
			go func() {
				responses <- peer.Client{HTTP: client}.Do(ctx, url, peer.Call{Method: http.MethodPost, Path: pathAnnounce, In: self}, nil)
			}()
		}
	}
	first := len(waiting)
	if len(b.all()) > fsm.MaxVoters {
		first = 2
	}
	var duplicate error
	for ask(first); pending > 0; pending-- {
		switch err := <-responses; {
		case errs.CodeOf(err) == errs.IdentityMismatch:
			duplicate = err
			cancel()
		case noResponse(err):
			ask(1)
		}
	}
	return duplicate
}

func duplicateNodeError(node, addr string) error {
	return errs.New(errs.IdentityMismatch, "another process is already running as node %q at %s", node, addr).
		WithHint("if that is this node, stop it and wait for it to exit. Do not run a node from a copied data directory; to add another machine, run kontiki join with an empty data directory and a new node ID")
}
