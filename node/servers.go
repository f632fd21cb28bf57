package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/listen"
	"kontiki/internal/blob"
	"kontiki/internal/engine/teardown"
	"kontiki/internal/ingress"
	"kontiki/internal/monitor/profile"
	"kontiki/internal/peer"
)

// server is an HTTP server with the listener it serves.
type server struct {
	name     string
	http     *listen.Server
	listener net.Listener
}

// run serves until the server is shut down.
func (s server) run(fatal context.CancelCauseFunc) {
	if err := s.http.Serve(s.listener); err != nil && !errors.Is(err, http.ErrServerClosed) {
		fatal(fmt.Errorf("failed to serve %s: %w", s.name, err))
	}
}

// serve registers a server for Run to start.
func (n *Node) serve(name string, l net.Listener, h http.Handler) *listen.Server {
	n.onClose(func() { _ = l.Close() }) // the listener is already closed if its server ran
	s := n.httpServer(h)
	n.servers = append(n.servers, server{name: name, listener: l, http: s})
	return s
}

// httpServer returns a server with header and idle limits. Bodies have no timeout, because uploads and streams can be
// long.
func (n *Node) httpServer(h http.Handler) *listen.Server {
	return listen.NewServer(&http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(n.cfg.Logger.Handler(), slog.LevelDebug)}) // mostly client disconnects
}

// peerHandler returns the handler for requests from other nodes, over mTLS.
func (n *Node) peerHandler(in *ingress.Ingress) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/cluster/", n.cluster.Handler())
	mux.Handle("/blobs/", blob.Handler(n.blobs.Local))
	n.logs.Serve(mux)
	n.exec.Serve(mux)
	n.announcer.Serve(mux)
	n.images.Serve(mux)
	n.volumes.Serve(mux)
	n.snapshots.Serve(mux)
	n.archive.Serve(mux)
	n.trash().Serve(mux)
	n.stateCheck.Serve(mux)
	n.inventories.Serve(mux)
	mux.HandleFunc("GET /belongings", peer.Serve(func(r *http.Request) (teardown.Resources, error) { return n.ownedResources(r.Context()) }))
	mux.HandleFunc("GET /usage", peer.Serve(n.serveUsage))
	mux.HandleFunc("GET /traffic", peer.Serve(n.serveTraffic))
	mux.HandleFunc("GET /responses", peer.Serve(n.serveResponses))
	mux.HandleFunc("GET /standing", peer.Serve(n.serveStatus))
	mux.HandleFunc("GET /other-machine", peer.Serve(n.serveOtherMachine))
	mux.HandleFunc("POST "+pathAdminToken, peer.Take(10_000, n.createAdminToken))
	n.hints.Serve(mux)
	n.groupLink.Serve(mux)
	n.leader.Serve(mux)
	mirrorAPI{n}.serve(mux)
	n.logLevel.Serve(mux)
	profile.Serve(mux)
	n.secrets.Serve(mux)
	n.fence.Serve(mux)
	relay := in.RelayHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.gate.AuthorizeRequest(r); err != nil && !(ingress.IsRelayed(r) && n.gate.JustRemoved(r)) {
			peer.Refuse(w, err) // the same error as for a new connection, so that a removed node always learns of its removal
			return
		}
		if ingress.IsRelayed(r) {
			relay.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// Addrs returns the listen addresses. ingressAddr is "" while another process holds that port.
func (n *Node) Addrs() (clusterAddr, apiAddr, ingressAddr string) {
	return n.port.Addr(), n.apiListener.Addr().String(), n.plain.addr()
}

// TLSAddr returns the HTTPS ingress address, or "" while another process holds that address.
func (n *Node) TLSAddr() string { return n.overTLS.addr() }

func listenError(field, addr string, err error) error {
	return errs.New(errs.Invalid, "failed to listen on %s: %w", addr, err).WithField(field).WithHint("if another process uses the port, choose another one")
}

// peers implements ingress.Peers, which relays requests to other nodes.
type peers struct{ n *Node }

// Peer implements ingress.Peers.
func (p peers) Peer(id string) (string, http.RoundTripper, bool) {
	node := p.n.fsm.State().Node(id)
	if node == nil {
		return "", nil, false
	}
	return cluster.PeerURL(id, node.ClusterAddr, ""), p.n.port.Client().Transport, true
}

// startOnDemand requests that a superseded deployment is started, because its own hostname has received a request.
func (n *Node) startOnDemand(ctx context.Context, deployment string) error {
	_, err := n.cluster.Propose(ctx, fsm.NewCommand(fsm.ReleaseWanted{ID: deployment}, fsm.NodeActor(n.ID())))
	return err
}
