package certs_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/certs"
	"kontiki/internal/certs/acmetest"
	"kontiki/internal/secret"
)

// fullRun reports whether the long test variants should run.
func fullRun() bool { return os.Getenv("KONTIKI_FAULTS") == "all" }

// rig is a cluster's log, nodes that listen on separate addresses with the same two ports, and a CA that can reach any
// of them.
type rig struct {
	*fsmtest.Log
	t           testing.TB
	dns         *acmetest.DNS
	resolver    string // host:port of the DNS server in use
	ca          *acmetest.Authority
	http, tls   int // ports
	keys        *secret.Keyring
	key         string
	credentials map[string][3]string // server, user name and secret
	ask         func(ctx context.Context, project, path string) (int, error)
	members     []*member
}

// member is one node.
type member struct {
	r     *rig
	id    string
	ip    string
	mu    sync.Mutex
	certs *certs.Certs
	stop  func()
}

func newRig(t testing.TB, nodes int, o acmetest.Options) *rig {
	t.Helper()
	r := &rig{t: t, dns: acmetest.StartDNS(t), http: acmetest.Port(t), tls: acmetest.Port(t), credentials: map[string][3]string{}}
	if o.DNS == "" {
		o.DNS = r.dns.Addr
	}
	r.resolver = o.DNS
	if o.HTTPPort == 0 {
		o.HTTPPort = r.http
	}
	if o.TLSPort == 0 {
		o.TLSPort = r.tls
	}
	r.ca = acmetest.Start(t, o)
	var members []fsm.Node
	for i := range nodes {
		m := &member{r: r, id: fmt.Sprintf("n%d", i+1), ip: fmt.Sprintf("127.0.0.%d", i+1)}
		r.members = append(r.members, m)
		members = append(members, fsm.Node{ID: m.id, ClusterAddr: m.ip + ":7420", IngressAddr: fmt.Sprintf("%s:%d", m.ip, r.http)})
	}
	r.dns.Lead("*.apps.example.org", r.everywhere()...)
	r.Log = fsmtest.New(t, fsm.DefaultSettings(), members...)
	r.Must(t, fsm.ClusterLevel{Level: fsm.Level5})
	var err error
	if r.keys, r.key, err = secret.Create(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	for _, m := range r.members {
		r.Must(t, fsm.NodeStatus{ID: m.id, State: fsm.NodeReady, Reason: "test"})
		m.serve(t)
	}
	return r
}

// settings changes the cluster's settings.
func (r *rig) settings(change func(*fsm.Settings)) {
	r.t.Helper()
	s := r.State().Settings()
	change(&s)
	r.Must(r.t, fsm.SettingsPut{From: r.State().Cluster().ModifyIndex, Settings: s})
}

// order configures the cluster to order certificates from the test CA.
func (r *rig) order() {
	r.t.Helper()
	r.settings(func(s *fsm.Settings) {
		s.ACMEEmail, s.ACMEDirectory, s.ACMECA, s.Resolver = "admin@example.org", r.ca.Directory, r.ca.CA, r.resolver
		s.BaseDomain = "apps.example.org"
	})
}

// replace restarts all nodes.
func (r *rig) replace() {
	for _, m := range r.members {
		m.stop()
	}
	r.run()
}

// everywhere returns the addresses of all nodes.
func (r *rig) everywhere() []string {
	var out []string
	for _, m := range r.members {
		out = append(out, m.ip)
	}
	return out
}

// project creates a project with domains and a live deployment.
func (r *rig) project(name string, edge fsm.Edge, domains ...string) {
	r.t.Helper()
	spec := fsm.DefaultSpec()
	spec.Edge = edge
	id, digest := fsm.NewID(), "sha256:"+strings.Repeat("0", 64)
	r.Must(r.t, fsm.ProjectCreate{Name: name, Domains: domains}, fsm.DeploymentCreate{ID: id, Project: name, Spec: spec,
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Format: "tar"}}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for d := r.State().Deployment(id); d.Phase != fsm.PhaseActive; d = r.State().Deployment(id) {
		for _, s := range d.Steps {
			if s.State != fsm.StepPending {
				continue
			}
			report := fsm.StepReport{Deployment: id, Phase: s.Phase, Attempt: s.Attempt, Node: s.Node}
			switch s.Phase {
			case fsm.PhaseBuilding:
				report.Artifact = &fsm.Artifact{Content: digest, Manifest: digest}
			case fsm.PhaseCopyingFiles:
				report.Instance = &fsm.Instance{Node: s.Node}
			}
			r.Must(r.t, report)
		}
	}
}

// run starts the nodes. The first is the leader.
func (r *rig) run() {
	for i, m := range r.members {
		m.start(i == 0)
	}
}

// start starts a new process for the node.
func (m *member) start(leads bool) {
	c := certs.New(m.config())
	ctx, cancel := context.WithCancel(m.r.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	if leads {
		wg.Go(func() { c.Lead(ctx, 1) })
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.certs = c
	m.stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	m.r.t.Cleanup(m.stop)
}

func (m *member) config() certs.Config {
	r := m.r
	return certs.Config{Node: m.id, State: r.State, Changed: r.Changed, Propose: r.Propose, GetStatus: r.ask,
		Tickets:     func() ([]byte, error) { return []byte("of all nodes"), nil },
		ReadBarrier: func(context.Context) error { return nil },
		Logger:      slog.New(slog.NewTextHandler(r.t.Output(), &slog.HandlerOptions{Level: slog.LevelInfo})).With("node", m.id),
		Seal: func(_ context.Context, scope, value string) (fsm.Sealed, error) {
			box, err := r.keys.Seal(r.key, []byte(value), scope)
			return fsm.Sealed{Key: r.key, Box: box}, err
		},
		Open: func(_ context.Context, scope string, s fsm.Sealed) (string, error) {
			b, err := r.keys.Open(s.Key, s.Box, scope)
			return string(b), err
		},
		Secret: func(_ context.Context, name string) (server, username, secret string, err error) {
			c, ok := r.credentials[name]
			if !ok {
				return "", "", "", errs.New(errs.NotFound, "there is no credential %q", name)
			}
			return c[0], c[1], c[2], nil
		}}
}

func (m *member) now() *certs.Certs {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.certs
}

// serve listens for HTTP and HTTPS requests. The listeners survive a restart of the node.
func (m *member) serve(t testing.TB) {
	t.Helper()
	m.certs = certs.New(m.config())
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !m.now().ServeChallenge(w, r) {
			_, _ = io.WriteString(w, m.id+" over "+r.Proto)
		}
	})
	for _, port := range []int{m.r.http, m.r.tls} {
		l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", m.ip, port))
		if err != nil {
			t.Fatal(err)
		}
		s := &http.Server{Handler: handler, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)}
		if port == m.r.tls {
			s.TLSConfig = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return m.now().TLS(), nil }}
			go func() { _ = s.ServeTLS(l, "", "") }()
		} else {
			go func() { _ = s.Serve(l) }()
		}
		t.Cleanup(func() { _ = s.Close() })
	}
}

// user requests a host's page from the node over HTTPS and returns the connection state. If sessions is nil, no session
// is resumed.
func (m *member) user(host string, roots *x509.CertPool, sessions tls.ClientSessionCache) (*tls.ConnectionState, error) {
	transport := &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: roots, ClientSessionCache: sessions},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, fmt.Sprintf("%s:%d", m.ip, m.r.tls))
		}}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport, Timeout: 30 * time.Second}).Get("https://" + host + "/")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if want := m.id + " over HTTP/2.0"; err != nil || string(b) != want {
		return nil, fmt.Errorf("the answer is %q, %w; want %q", b, err, want)
	}
	return resp.TLS, nil
}

// await waits until check accepts the state. Its error describes what is still missing.
func (r *rig) await(what string, within time.Duration, check func(s *fsm.State) error) {
	r.t.Helper()
	timeout := time.After(5 * within) // within assumes an idle machine
	for {
		changed := r.Changed()
		err := check(r.State())
		if err == nil {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			r.t.Fatalf("%s: not within %s: %v", what, within, err)
		}
	}
}

// issued waits until a certificate that expires later than after has been issued. Pass 0 for the first one.
func (r *rig) issued(name string, after fsm.Time) *fsm.Certificate {
	r.t.Helper()
	var out *fsm.Certificate
	r.await("a certificate for "+name, 30*time.Second, func(s *fsm.State) error {
		if out = s.Certificate(name); out == nil {
			return errors.New("nothing is ordered")
		}
		if !out.Issued() || out.NotAfter <= after {
			return fmt.Errorf("the order is %+v", out.Order)
		}
		return nil
	})
	return out
}

// failed waits until the order for a name has failed, and returns the order.
func (r *rig) failed(name string) fsm.CertificateOrder {
	r.t.Helper()
	var out fsm.CertificateOrder
	r.await("the order for "+name+" fails", 30*time.Second, func(s *fsm.State) error {
		c := s.Certificate(name)
		if c == nil || c.Order.Failures == 0 || c.Order.Node != "" {
			return errors.New("it has not")
		}
		out = c.Order
		return nil
	})
	return out
}

// pool returns a pool that contains cert.
func pool(t testing.TB, cert string) *x509.CertPool {
	t.Helper()
	p := x509.NewCertPool()
	if !p.AppendCertsFromPEM([]byte(cert)) {
		t.Fatal("the certificate cannot be read")
	}
	return p
}
