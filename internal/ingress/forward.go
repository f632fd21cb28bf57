package ingress

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// The headers of Kontiki's own. Answers carry HeaderRelease and HeaderNode; the others travel between nodes only, and
// none is taken from a user.
const (
	HeaderRelease = "Kontiki-Release" // ID of the deployment that answers, or that is asked for between nodes
	HeaderNode    = "Kontiki-Node"    // ID of the node that answers

	headerPrefix  = "Kontiki-"
	headerProject = "Kontiki-Project" // the release's project
	headerHost    = "Kontiki-Host"    // the host the user asked for; marks a relayed request
	headerNotHere = "Kontiki-Not-Here"
	headerSent    = "Kontiki-Sent" // beside headerNotHere: an application may have had the request
	headerProbe   = "Kontiki-Probe"
	headerNote    = "Kontiki-Note" // marks what one node's ingress says to another's, about no user's request

	noteThere  = "there"  // are you?
	noteLeaves = "leaves" // I do: send nothing more that others can answer
)

var (
	errUnsent  = errors.New("nothing was sent")
	errNotHere = errors.New("the release is not there")
	errSent    = errors.New("an application may have had the request")
	errHangs   = errors.New("the node takes requests and does not answer")
)

// flushAfter is how long a part of a relayed answer of known length may wait for the next, for it may be a stream too;
// answers of unknown length are passed on at once.
const flushAfter = 10 * time.Millisecond

// forward answers through another node.
func (g *Ingress) forward(w http.ResponseWriter, r *http.Request, a attempt) error {
	base, transport, ok := g.cfg.Peers.Peer(a.node)
	if !ok {
		return fmt.Errorf("node %q is not known: %w", a.node, errUnsent)
	}
	target, err := url.Parse(base)
	if err != nil {
		return fmt.Errorf("address of node %q: %w: %w", a.node, errUnsent, err)
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	begins := func() bool { return true }
	if !a.last && repeatable(r) {
		begins = g.vigil(ctx, a.node, func() { cancel(errHangs) })
		defer begins()
	}
	proxy := httputil.ReverseProxy{
		Rewrite:       func(pr *httputil.ProxyRequest) { address(pr, target, a.Route) },
		Transport:     transport,
		BufferPool:    buffers,
		FlushInterval: flushAfter,
		ErrorLog:      slog.NewLogLogger(g.cfg.Logger.Handler(), slog.LevelDebug),
		ModifyResponse: func(res *http.Response) error {
			if !begins() {
				return errHangs
			}
			return checkRelayed(res, a)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failed error) { err = failed },
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	if err != nil && errors.Is(context.Cause(ctx), errHangs) {
		err = errHangs
	}
	var dial *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &dial) && dial.Op == "dial":
	case !errors.Is(err, errNotHere): // only the node itself can say that nobody there had it
		err = fmt.Errorf("%w: %w", errSent, err)
	}
	return fmt.Errorf("relay to node %q: %w", a.node, err)
}

// wasSent reports whether an application may have had the request that a Local did not answer.
func wasSent(err error) bool {
	var e interface{ Sent() bool }
	return errors.As(err, &e) && e.Sent()
}

// wasSlow gives the error of an application that had the request and did not begin to answer in time, nil for any other. It
// would take as long elsewhere, and do its work twice.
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

// address makes the user's request one for the node's relay: the same path and query, the route and the host in
// headers.
func address(pr *httputil.ProxyRequest, target *url.URL, route Route) {
	out := pr.Out
	out.URL.Scheme, out.URL.User, out.URL.Host, out.Host = target.Scheme, target.User, target.Host, target.Host
	out.URL.RawQuery = pr.In.URL.RawQuery
	for _, name := range forwarded {
		out.Header[name] = pr.In.Header[name]
	}
	out.Header.Set(headerProject, route.Project)
	out.Header.Set(HeaderRelease, route.Deployment)
	out.Header.Set(headerHost, pr.In.Host)
}

// checkRelayed takes an answer of the node's relay only when the release itself gave it.
func checkRelayed(res *http.Response, a attempt) error {
	switch {
	case res.Header.Get(headerNotHere) != "" && res.Header.Get(headerSent) != "":
		return fmt.Errorf("%w: %w", errNotHere, errSent)
	case res.Header.Get(headerNotHere) != "":
		return errNotHere
	}
	if got := res.Header.Get(HeaderRelease); got != a.Deployment {
		return fmt.Errorf("asked for release %s, answered by %q: %w: %w", a.Deployment, got, errNotHere, errSent)
	}
	res.Header = withoutOwn(res.Header)
	res.Header.Set(HeaderRelease, a.Deployment)
	res.Header.Set(HeaderNode, a.node)
	return nil
}

// IsRelayed reports whether a request on the listener between nodes is for the RelayHandler. Relayed requests keep the
// user's path, so they are told apart by header and must be looked at before any path is.
func IsRelayed(r *http.Request) bool {
	return r.Header.Get(headerHost) != "" || r.Header.Get(headerNote) != ""
}

// RelayHandler answers the requests that other nodes' ingresses relay here, with this node's instances only: a request
// is never relayed twice. It trusts the headers and must be served to authenticated nodes alone.
func (g *Ingress) RelayHandler() http.Handler { return http.HandlerFunc(g.relay) }

func (g *Ingress) relay(w http.ResponseWriter, r *http.Request) {
	if note := r.Header.Get(headerNote); note != "" {
		g.noted(r.Context(), r.Header.Get(HeaderNode), note)
		w.WriteHeader(http.StatusNoContent)
		return
	}
	g.here.under.Add(1)
	defer g.here.under.Add(-1)
	g.relayed.Add(1)
	project, deployment, host := r.Header.Get(headerProject), r.Header.Get(HeaderRelease), r.Header.Get(headerHost)
	if fsm.CheckName("project", project) != nil || !fsm.ValidID(deployment) || host == "" {
		refuse(w, r, errs.New(errs.Invalid, "a relayed request names project, release and host").
			WithHint("bring all nodes to one version of kontiki"))
		return
	}
	out := r.WithContext(r.Context())
	out.Header, out.Host = withoutOwn(r.Header), host
	defer duplex(w, out)()
	err := g.serveLocal(w, out, project, deployment)
	if slow := wasSlow(err); slow != nil { // an answer like any other: nobody else is to be asked
		w.Header().Set(HeaderRelease, deployment)
		refuse(w, r, slow)
		return
	}
	if err != nil {
		w.Header().Set(headerNotHere, deployment)
		if wasSent(err) {
			w.Header().Set(headerSent, deployment)
		}
		refuse(w, r, errs.New(errs.Unavailable, "release %s of project %q is not served on node %q: %w", deployment, project, g.cfg.NodeID, err))
	}
}

// buffers are shared by all proxied answers.
var buffers = &bufferPool{}

// bufferPool lends buffers of 32 KiB.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 32<<10)
}

func (p *bufferPool) Put(b []byte) { p.pool.Put(&b) }
