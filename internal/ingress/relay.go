package ingress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/ingress/proxy"
)

// Kontiki's own headers. Responses carry HeaderRelease and HeaderNode; the others are used only between nodes. All are
// stripped from client requests.
const (
	HeaderRelease = proxy.HeaderRelease // ID of the responding deployment, or, in a relayed request, of the requested deployment
	HeaderNode    = "Kontiki-Node"      // ID of the responding node

	headerPrefix  = "Kontiki-"
	headerProject = "Kontiki-Project" // the deployment's project
	headerHost    = "Kontiki-Host"    // the original Host; marks a relayed request
	headerNotHere = "Kontiki-Not-Here"
	headerSent    = "Kontiki-Sent" // set with headerNotHere if an application may have received the request
	headerProbe   = "Kontiki-Probe"
	headerNote    = "Kontiki-Note" // marks a control message between ingresses

	notePing   = "there"  // liveness ping
	noteLeaves = "leaves" // the sender is shutting down: prefer other nodes
)

var (
	errUnsent       = errors.New("the request was not sent")
	errNotHere      = errors.New("the deployment is not running on the target node")
	errSent         = errors.New("the application may already have received the request")
	errUnresponsive = errors.New("the node accepts requests but does not respond")
)

// forward proxies a request to another node.
func (g *Ingress) forward(w http.ResponseWriter, r *http.Request, a attempt) error {
	base, transport, ok := g.cfg.Peers.Peer(a.node)
	if !ok {
		return fmt.Errorf("unknown node %q: %w", a.node, errUnsent)
	}
	target, err := url.Parse(base)
	if err != nil {
		return fmt.Errorf("address of node %q: %w: %w", a.node, errUnsent, err)
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer g.watchWithdrawal(ctx, r, a.node, func() { cancel(errUnresponsive) }).Stop()
	begins := func() bool { return true }
	if repeatable(r) {
		begins = g.watchLiveness(ctx, r, a, func() { cancel(errUnresponsive) })
		defer begins()
	}
	up := relayUpstream(target, transport, r, a.Route)
	up.Accept = func(res *http.Response) error {
		if !begins() {
			return errUnresponsive
		}
		return checkRelayed(res, a)
	}
	err = g.relays.Forward(w, r.WithContext(ctx), up)
	if err != nil && errors.Is(context.Cause(ctx), errUnresponsive) {
		err = errUnresponsive
	}
	var dial *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &dial) && dial.Op == "dial":
	case !errors.Is(err, errNotHere): // assume that an application received the request, unless the other node reported otherwise
		err = fmt.Errorf("%w: %w", errSent, err)
	}
	return fmt.Errorf("failed to forward the request to node %q: %w", a.node, err)
}

// wasSent reports whether an application may have received a request for which Local returned err.
func wasSent(err error) bool {
	var e interface{ Sent() bool }
	return errors.As(err, &e) && e.Sent()
}

// wasSlow returns the timeout error if an application received the request but did not start responding in time,
// otherwise nil. Such a request is not retried: it would be as slow elsewhere, and repeat the work.
func wasSlow(err error) *errs.Error {
	var e interface {
		error
		Slow() bool
	}
	if errors.As(err, &e) && e.Slow() {
		return errs.From(e)
	}
	return nil
}

// peerDialer is implemented by a Peers transport that can also open connections for the proxy's fast path.
type peerDialer interface {
	// DialPeer connects to the node of a base URL. Every error is a *net.OpError with Op "dial".
	DialPeer(ctx context.Context, base *url.URL) (net.Conn, error)
	// Generation changes when existing connections must no longer be reused.
	Generation() uint64
}

// relayUpstream returns the Upstream for another node's relay. The route and the client's host are sent as headers.
func relayUpstream(target *url.URL, transport http.RoundTripper, r *http.Request, route Route) *proxy.Upstream {
	up := &proxy.Upstream{URL: *target, Host: target.Host, Transport: transport, Header: []proxy.Field{
		{Name: headerProject, Value: route.Project}, {Name: HeaderRelease, Value: route.Deployment}, {Name: headerHost, Value: r.Host}}}
	if d, ok := transport.(peerDialer); ok {
		up.Pool = proxy.PoolKey{Addr: target.Host, Owner: target.User.Username(), Generation: d.Generation()}
		up.Dial = func(ctx context.Context) (net.Conn, error) { return d.DialPeer(ctx, target) }
	}
	return up
}

// checkRelayed accepts a relayed response only if it came from the requested deployment.
func checkRelayed(res *http.Response, a attempt) error {
	switch {
	case res.Header.Get(headerNotHere) != "" && res.Header.Get(headerSent) != "":
		return fmt.Errorf("%w: %w", errNotHere, errSent)
	case res.Header.Get(headerNotHere) != "":
		return errNotHere
	}
	if got := res.Header.Get(HeaderRelease); got != a.Deployment {
		return fmt.Errorf("requested deployment %s, but the response came from deployment %q: %w: %w", a.Deployment, got, errNotHere, errSent)
	}
	maps.DeleteFunc(res.Header, func(name string, _ []string) bool { return isOwn(name) })
	res.Header.Set(HeaderRelease, a.Deployment)
	res.Header.Set(HeaderNode, a.node)
	return nil
}

// IsRelayed reports whether a request on the peer listener is for the RelayHandler. Relayed requests keep the client's
// path, so call it before routing by path.
func IsRelayed(r *http.Request) bool {
	return r.Header.Get(headerHost) != "" || r.Header.Get(headerNote) != ""
}

// RelayHandler serves requests relayed by other nodes, using only local replicas, so a request is never relayed twice.
// It trusts the headers and must be reachable only by authenticated nodes.
func (g *Ingress) RelayHandler() http.Handler { return http.HandlerFunc(g.relay) }

func (g *Ingress) relay(w http.ResponseWriter, r *http.Request) {
	if note := r.Header.Get(headerNote); note != "" {
		w.WriteHeader(g.handleControl(r.Context(), r.Header.Get(HeaderNode), note))
		return
	}
	g.localTraffic.under.Add(1)
	defer g.localTraffic.under.Add(-1)
	g.relayed.Add(1)
	project, deployment, host := r.Header.Get(headerProject), r.Header.Get(HeaderRelease), r.Header.Get(headerHost)
	if fsm.CheckProjectName(project) != nil || !fsm.ValidID(deployment) || host == "" {
		refuse(w, r, errs.New(errs.Invalid, "a request forwarded by another node must specify a project, deployment and host").
			WithHint("upgrade all nodes to the same version of kontiki"))
		return
	}
	out := r.WithContext(r.Context())
	out.Header, out.Host = withoutOwn(r.Header), host
	defer duplex(w, out)()
	err := g.serveLocal(coalesceWrites(w, r), out, project, deployment)
	if slow := wasSlow(err); slow != nil { // respond as the deployment, so that the relaying node returns the timeout instead of retrying
		w.Header().Set(HeaderRelease, deployment)
		g.reject(w, r, slow)
		return
	}
	if err != nil {
		w.Header().Set(headerNotHere, deployment)
		if wasSent(err) {
			w.Header().Set(headerSent, deployment)
		}
		refuse(w, r, errs.New(errs.Unavailable, "deployment %s of project %q is not served on node %q: %w", deployment, project, g.cfg.NodeID, err))
	}
}
