package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"kontiki/fsm"
)

// authority talks to a certificate authority for one order.
type authority struct {
	*acme.Client
	transport *http.Transport
	wait      atomic.Int64 // the latest Retry-After of a refusal, a time.Duration
	down      atomic.Bool  // the latest request had no answer, or the one that the server does not work
}

// authorityOf makes the client for the authority that the settings name.
func authorityOf(s fsm.Settings) (*authority, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool() // a machine without authorities of its own: those of acme_ca are left
	}
	if s.ACMECA != "" && !roots.AppendCertsFromPEM([]byte(s.ACMECA)) {
		return nil, errors.New("acme_ca has no certificate that can be read")
	}
	a := &authority{transport: &http.Transport{Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
		TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}}
	a.Client = &acme.Client{Directory: directoryOf(s), UserAgent: "kontiki", HTTPClient: &http.Client{Transport: a, Timeout: 30 * time.Second}}
	return a, nil
}

// RoundTrip implements http.RoundTripper: it notes for how long the authority wants to be left alone, which acme.Client tells nobody.
func (a *authority) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := a.transport.RoundTrip(r)
	a.down.Store(err != nil || resp.StatusCode >= 500)
	if err == nil && resp.StatusCode >= 400 {
		now, err := http.ParseTime(resp.Header.Get("Date")) // a date is by the authority's clock
		if err != nil {
			now = time.Now()
		}
		a.wait.Store(int64(retryAfter(resp.Header.Get("Retry-After"), now)))
	}
	return resp, err
}

func (a *authority) close() { a.transport.CloseIdleConnections() }

// retryAfter reads the header of that name: seconds or a date; 0 when there is none.
func retryAfter(value string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return max(at.Sub(now), 0)
	}
	return 0
}
