// Package testca runs a local CA and DNS server on loopback, for the demo and tests. The CA is Pebble, Let's Encrypt's
// test server, which validates like the real one.
package testca

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"kontiki/internal/base/loopback"
)

// Options configure the CA.
type Options struct {
	Program           string        // Pebble's path
	DNS               string        // host:port of its DNS resolver
	HTTPPort, TLSPort int           // ports on which it validates challenges
	Lifetime          time.Duration // lifetime of issued certificates; 0 for 90 days
	// Accounts holds base64 external account keys by ID. If it is not nil, registering requires one of them.
	Accounts map[string]string
}

// Authority is a Pebble process. It is not safe for concurrent use.
type Authority struct {
	Directory string // ACME directory URL
	CA        string // PEM certificate of its HTTPS server
	manage    string
	dir       string
	args      []string
	cmd       *exec.Cmd
	ended     chan struct{} // closed when cmd has exited
}

// New starts a CA with its files in dir. It runs until Stop is called or this process exits.
func New(dir string, o Options) (*Authority, error) {
	api, err := loopback.Address()
	if err != nil {
		return nil, err
	}
	manage, err := loopback.Address()
	if err != nil {
		return nil, err
	}
	a := &Authority{Directory: "https://" + api + "/dir", manage: "https://" + manage, dir: dir}
	cert, key, err := SelfSigned(24*time.Hour, "localhost")
	if err != nil {
		return nil, err
	}
	a.CA = cert
	lifetime := cmp.Or(o.Lifetime, 90*24*time.Hour)
	config, err := json.Marshal(map[string]any{"pebble": map[string]any{"listenAddress": api, "managementListenAddress": manage,
		"certificate": a.Path("cert.pem"), "privateKey": a.Path("key.pem"), "httpPort": o.HTTPPort, "tlsPort": o.TLSPort, "keyAlgorithm": "ecdsa",
		"retryAfter":                     map[string]int{"authz": 1, "order": 1},
		"externalAccountBindingRequired": o.Accounts != nil, "externalAccountMACKeys": o.Accounts,
		"profiles": map[string]any{"default": map[string]any{"description": "the usual", "validityPeriod": int(lifetime.Seconds())}}}})
	if err != nil {
		return nil, fmt.Errorf("failed to write the CA's configuration: %w", err)
	}
	for name, text := range map[string]string{"cert.pem": cert, "key.pem": key, "config.json": string(config)} {
		if err := os.WriteFile(a.Path(name), []byte(text), 0o600); err != nil {
			return nil, fmt.Errorf("failed to write the CA's files: %w", err)
		}
	}
	a.args = []string{o.Program, "-config", a.Path("config.json"), "-dnsserver", o.DNS}
	return a, a.Run()
}

// Path returns the path of one of the CA's files. cert.pem and key.pem belong to its HTTPS server.
func (a *Authority) Path(name string) string { return filepath.Join(a.dir, name) }

// Run restarts the CA after Stop. It loses its accounts.
func (a *Authority) Run() error {
	log, err := os.OpenFile(a.Path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("failed to open the CA's log: %w", err)
	}
	defer log.Close()
	cmd, ended := exec.Command(a.args[0], a.args[1:]...), make(chan struct{})
	cmd.Env = append(os.Environ(), "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("failed to start the CA: %w", err)
	}
	a.cmd, a.ended = cmd, ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the CA's log shows why it exited
	}()
	for deadline := time.Now().Add(time.Minute); ; {
		res, err := a.client().Get(a.Directory)
		if err == nil {
			return res.Body.Close()
		}
		if time.Now().After(deadline) {
			a.Stop()
			return fmt.Errorf("the CA is not responding: %w", err)
		}
		select {
		case <-ended:
			return fmt.Errorf("the CA exited: %w; its log is %s", err, a.Path("log"))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Stop kills the CA.
func (a *Authority) Stop() {
	_ = a.cmd.Process.Kill() // it may have exited already
	<-a.ended
}

// Log returns the CA's log.
func (a *Authority) Log() (string, error) {
	b, err := os.ReadFile(a.Path("log"))
	if err != nil {
		return "", fmt.Errorf("failed to read the CA's log: %w", err)
	}
	return string(b), nil
}

// client returns an HTTP client that trusts the CA's server.
func (a *Authority) client() *http.Client {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(a.CA))
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool}}}
}

// Roots returns the root of the certificates that the CA issues, as PEM.
func (a *Authority) Roots() ([]byte, error) {
	res, err := a.client().Get(a.manage + "/roots/0")
	if err != nil {
		return nil, fmt.Errorf("failed to get the CA's root certificate: %w", err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if block, _ := pem.Decode(b); err != nil || block == nil {
		return nil, fmt.Errorf("failed to read the CA's root certificate: %q: %w", b, errors.Join(err, errors.New("no certificate")))
	}
	return b, nil
}

// SelfSigned creates a certificate for hosts and 127.0.0.1 and returns it with its key, both as PEM.
func SelfSigned(lifetime time.Duration, hosts ...string) (cert, key string, err error) {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", fmt.Errorf("failed to generate a key: %w", err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: "Test"}, DNSNames: hosts,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)
	if err != nil {
		return "", "", fmt.Errorf("failed to create a certificate: %w", err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		return "", "", fmt.Errorf("failed to encode a key: %w", err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8})), nil
}
