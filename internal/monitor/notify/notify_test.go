package notify

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"log/slog"
	"maps"
	"math/big"
	"net"
	"net/http"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// canary is in every secret of the tests.
const canary = "Ch4nnelC4nary"

var webhookKey = "whsec_" + base64.StdEncoding.EncodeToString([]byte("a key of thirty-two bytes, or so"))

// cluster returns a log with a project, and a Notifier that can reach only the test's servers.
func cluster(t *testing.T) (*fsmtest.Log, *Notifier) {
	t.Helper()
	settings := fsm.DefaultSettings()
	settings.BaseDomain = "apps.example.org"
	log := fsmtest.New(t, settings, fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", APIAddr: "127.0.0.1:2"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop"}, fsm.SecretKey{Key: "k"})
	n := New(Config{Node: "n1", State: log.State, Changed: log.Changed, Propose: log.Propose, Logger: slog.New(slog.DiscardHandler),
		Open: func(_ context.Context, scope string, s fsm.Sealed) (string, error) {
			return string(s.Box[len(scope)+1:]), nil
		}})
	n.proxy = http.ProxyURL(nil) // ignore the environment
	return log, n
}

func sealed(scope, value string) fsm.Sealed {
	return fsm.Sealed{Key: "k", Box: []byte(scope + " " + value)}
}

// channel returns a command that creates a channel to a URL or email address, subscribed to all events.
func channel(name string, kind fsm.ChannelKind, to string) fsm.ChannelSet {
	set := fsm.ChannelSet{Name: name, Type: kind, Events: fsm.ChannelEvents}
	if kind == fsm.ChannelEmail {
		set.To = []string{to}
		return set
	}
	set.Secrets = map[string]fsm.Sealed{"url": sealed(scope(name), to)}
	if kind == fsm.ChannelWebhook {
		maps.Copy(set.Secrets, map[string]fsm.Sealed{"key": sealed(scope(name), webhookKey)})
	}
	return set
}

// to returns a dialer that always connects to address.
func to(address string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
}

func alert(id, kind, object string) fsm.AlertNote {
	return fsm.AlertNote{ID: id, Severity: fsm.SeverityWarning, Kind: kind, Object: object, Message: kind + " of " + object, Hint: "kontiki status"}
}

// authority returns a server configuration with a certificate for any requested name, and a pool with its CA.
func authority(t *testing.T) (*tls.Config, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	made := func(about, by *x509.Certificate) []byte {
		about.SerialNumber, about.NotBefore, about.NotAfter = big.NewInt(time.Now().UnixNano()), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, about, by, key.Public(), key)
		if err != nil {
			t.Error(err)
		}
		return der
	}
	root := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	ca, err := x509.ParseCertificate(made(root, root))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	return &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return &tls.Certificate{Certificate: [][]byte{made(&x509.Certificate{DNSNames: []string{hello.ServerName}}, ca)}, PrivateKey: key}, nil
	}}, roots
}

// change creates or updates a channel.
func change(t *testing.T, log *fsmtest.Log, set fsm.ChannelSet) {
	t.Helper()
	if old := log.State().Channel(set.Name); old != nil {
		set.From = old.CreateIndex
	}
	log.Must(t, set)
}
