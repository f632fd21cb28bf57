package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
)

// The CA may reach a node that has not yet applied the challenge.
func TestLaggingNodeCatchesUpBeforeRejecting(t *testing.T) {
	p := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" })
	state, renewals, leaderless := p.State(), 0, true
	c := New(Config{Node: "n2", State: func() *fsm.State { return state }, ReadBarrier: func(context.Context) error {
		if leaderless {
			leaderless = false
			return errs.New(errs.NoLeader, "there is none")
		}
		state = p.State()
		renewals++
		return nil
	}})
	p.Must(t, fsm.CertificateOrdered{Name: "api.example.org", Node: "n1", Attempt: 1}, fsm.CertificateChallenge{Name: "api.example.org", Attempt: 1,
		Challenges: []fsm.Challenge{{Token: "token", KeyAuthorization: "token.thumbprint"}}})
	for _, tt := range []struct {
		method, url string
		answered    bool
		renewals    int // expected number of read barriers so far
	}{
		{"GET", "http://api.example.org/", false, 0},
		{"POST", "http://api.example.org/.well-known/acme-challenge/token", false, 0},
		{"GET", "http://API.example.org:8080/.well-known/acme-challenge/token", true, 1},
		{"HEAD", "http://api.example.org/.well-known/acme-challenge/token", true, 1},
		{"GET", "http://api.example.org/.well-known/acme-challenge/another", false, 2},
		{"GET", "http://shop.example.org/.well-known/acme-challenge/token", false, 3},
	} {
		w := httptest.NewRecorder()
		if got := c.ServeChallenge(w, httptest.NewRequest(tt.method, tt.url, http.NoBody)); got != tt.answered || renewals != tt.renewals {
			t.Errorf("%s %s: answered %v, after %d renewals", tt.method, tt.url, got, renewals)
		}
		if tt.answered && w.Body.String() != "token.thumbprint" {
			t.Errorf("%s %s: %q", tt.method, tt.url, w.Body)
		}
	}
	pair, err := c.challengeCertificate(t.Context(), "api.example.org")
	if err != nil {
		t.Fatal(err)
	}
	if leaf, err := x509.ParseCertificate(pair.Certificate[0]); err != nil || leaf.VerifyHostname("api.example.org") != nil || len(leaf.UnhandledCriticalExtensions) != 1 {
		t.Errorf("over TLS the answer is %+v, %v", leaf, err)
	}
	if _, err := c.challengeCertificate(t.Context(), "shop.example.org"); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("for a host without an order: %v", err)
	}
}

func TestASessionIsResumedAtAnotherNodeTheNextDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		chain, key := acmetest.SelfSigned(t, 100*24*time.Hour, "shop.example.org")
		p := newPlanned(t, func(*fsm.Settings) {})
		p.Must(t, fsm.CertificateSet{Name: "shop.example.org", Issued: fsm.Issued{Chain: []byte(chain), Key: fsm.Sealed{Key: "k", Box: []byte("key")},
			Hosts: []string{"shop.example.org"}, NotBefore: 1, NotAfter: fsm.Now() + 1}})
		node := func(secret string) *Certs {
			return New(Config{State: p.State, Tickets: func() ([]byte, error) { return []byte(secret), nil },
				Open: func(context.Context, string, fsm.Sealed) (string, error) { return key, nil }})
		}
		for _, tt := range []struct {
			after   time.Duration
			secret  string
			resumes bool
		}{{0, "of all nodes", true}, {24 * time.Hour, "of all nodes", true}, {49 * time.Hour, "of all nodes", false}, {0, "of another cluster", false}} {
			sessions := tls.NewLRUClientSessionCache(1)
			if connect(t, node("of all nodes"), chain, sessions) {
				t.Error("the first connection resumes a session")
			}
			time.Sleep(tt.after)
			if got := connect(t, node(tt.secret), chain, sessions); got != tt.resumes {
				t.Errorf("after %s at a node with the secret %q the session is resumed: %v", tt.after, tt.secret, got)
			}
		}

		c, sessions := node("of the old CA"), tls.NewLRUClientSessionCache(1)
		connect(t, c, chain, sessions)
		c.tickets.secret = node("of the new CA").tickets.secret
		if connect(t, c, chain, sessions) {
			t.Error("a session is resumed after the secret has changed")
		}
		if !connect(t, node("of the new CA"), chain, sessions) {
			t.Error("new tickets are not encrypted with the new secret")
		}
	})
}

// connect connects a client to a node and reports whether it resumed a session.
func connect(t *testing.T, c *Certs, trusted string, sessions tls.ClientSessionCache) bool {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(trusted))
	near, far := net.Pipe()
	go func() {
		server := tls.Server(far, c.TLS())
		_, _ = server.Write([]byte("hello")) // the client reports a failed write
		_ = server.Close()
	}()
	client := tls.Client(near, &tls.Config{ServerName: "shop.example.org", RootCAs: roots, ClientSessionCache: sessions})
	defer near.Close()
	if b, err := io.ReadAll(client); err != nil || string(b) != "hello" {
		t.Fatalf("the node says %q, %v", b, err)
	}
	return client.ConnectionState().DidResume
}

func TestClientWithoutSNIGetsTheAPICertificate(t *testing.T) {
	chain, key := acmetest.SelfSigned(t, time.Hour, "api.example.org")
	p := newPlanned(t, func(s *fsm.Settings) { s.APIDomain = "api.example.org" })
	p.Must(t, fsm.CertificateSet{Name: "api.example.org", Issued: fsm.Issued{Chain: []byte(chain), Key: fsm.Sealed{Key: "k", Box: []byte("key")},
		Hosts: []string{"api.example.org"}, NotBefore: 1, NotAfter: fsm.Now() + 1}})
	c := New(Config{State: p.State, Open: func(context.Context, string, fsm.Sealed) (string, error) { return key, nil }})
	pair, err := c.TLS().GetCertificate(&tls.ClientHelloInfo{})
	if err != nil || pair.Leaf.DNSNames[0] != "api.example.org" {
		t.Errorf("it is %+v, %v", pair, err)
	}
}

// Any client can request any host.
func TestUnknownHostChecksAreBounded(t *testing.T) {
	q, answer := hostChecks{}, make(chan struct{})
	got := make(chan error)
	for i := range maxHostChecks {
		go func() {
			got <- q.check(t.Context(), string(rune('a'+i)), func(context.Context) error { <-answer; return errs.New(errs.NotFound, "nobody knows it") })
		}()
	}
	for open := 0; open < maxHostChecks; {
		q.mu.Lock()
		open = q.open
		q.mu.Unlock()
	}
	if err := q.check(t.Context(), "another", nil); errs.CodeOf(err) != errs.TooMany {
		t.Errorf("one more question: %v", err)
	}
	close(answer)
	for range maxHostChecks {
		if err := <-got; errs.CodeOf(err) != errs.NotFound {
			t.Errorf("the answer is %v", err)
		}
	}
	if err := q.check(t.Context(), "a", nil); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("the same question again: %v", err)
	}
}
