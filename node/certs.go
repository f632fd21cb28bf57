package node

import (
	"context"
	"crypto/tls"
	"net/http"

	"kontiki/errs"
	"kontiki/internal/certs"
)

// openCerts sets up the service that orders and serves certificates.
func (n *Node) openCerts() {
	tickets := func() ([]byte, error) { return n.bundle().CA.DeriveKey("session tickets") }
	n.certs = certs.New(certs.Config{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, ReadBarrier: n.Renew, Tickets: tickets, Logger: n.cfg.Logger,
		Propose: n.proposeCommand,
		Seal:    n.secrets.SealSecret, Open: n.secrets.OpenSecret, GetStatus: n.requestProject,
		Secret: func(ctx context.Context, name string) (server, username, secret string, err error) {
			c, err := n.secrets.Credential(ctx, name)
			return c.Server, c.Username, c.Secret, err
		}})
}

// requestProject sends a GET request to a project through the ingress, as if over HTTPS, and returns the status code.
func (n *Node) requestProject(ctx context.Context, project, path string) (status int, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+project+"."+n.fsm.State().Settings().BaseDomain+path, http.NoBody)
	if err != nil {
		return 0, err
	}
	r.RemoteAddr, r.RequestURI, r.TLS = "127.0.0.1:0", r.URL.RequestURI(), &tls.ConnectionState{}
	w := &statusOnly{header: http.Header{}}
	defer func() {
		if p := recover(); p != nil { // the ingress aborts a response by panicking
			status, err = 0, errs.New(errs.Unavailable, "project %q did not respond", project)
		}
	}()
	n.traffic.Handler().ServeHTTP(w, r)
	return w.status, nil
}

// statusOnly is an http.ResponseWriter that keeps only the status code.
type statusOnly struct {
	header http.Header
	status int
}

func (w *statusOnly) Header() http.Header { return w.header }

func (w *statusOnly) WriteHeader(status int) {
	if w.status == 0 && status >= 200 {
		w.status = status
	}
}

func (w *statusOnly) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return len(b), nil
}

// Flush implements http.Flusher.
func (w *statusOnly) Flush() {}
