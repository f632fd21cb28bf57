package node

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/loopback"
	"kontiki/internal/base/testtier"
)

// started is a node that runs in this process.
type started struct {
	*Node
	api, ingress string
	stop         func() error
}

func config(dir string) Config {
	return Config{DataDir: dir, ClusterAddr: freeAddr(), APIAddr: freeAddr(), IngressAddr: freeAddr(), IngressTLSAddr: freeAddr(), Engine: EngineEmbedded}
}

func freeAddr() string {
	addr, err := loopback.Address()
	if err != nil {
		panic(err)
	}
	return addr
}

func initNode(t *testing.T, id string) (Config, InitResult) {
	t.Helper()
	cfg := config(filepath.Join(t.TempDir(), id))
	r, err := Init(t.Context(), InitOptions{Config: cfg, NodeID: id})
	if err != nil {
		t.Fatal(err)
	}
	return cfg, r
}

func start(t *testing.T, cfg Config) *started {
	t.Helper()
	s := begin(t, cfg)
	await(t, "node "+s.ID()+" to be ready", func() error { return s.Ready() })
	return s
}

// begin is like start but does not wait for the node, which may depend on other nodes.
func begin(t *testing.T, cfg Config) *started {
	t.Helper()
	testtier.Slow(t)
	n, err := Open(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	s := &started{Node: n}
	_, s.api, s.ingress = n.Addrs()
	stopped := false
	s.stop = func() error {
		if stopped {
			return nil
		}
		stopped = true
		cancel()
		return <-ended
	}
	t.Cleanup(func() {
		if err := s.stop(); err != nil {
			t.Errorf("node %s: %v", n.ID(), err)
		}
	})
	return s
}

func await(t *testing.T, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	var err error
	for time.Now().Before(deadline) {
		if err = f(); err == nil {
			return
		}
		time.Sleep(5 * time.Millisecond) // poll interval
	}
	t.Fatalf("waited for %s: %v", what, err)
}

func dial(t *testing.T, token string, nodes ...*started) *client.Client {
	t.Helper()
	cfg := client.Config{Token: token}
	for _, n := range nodes {
		cfg.Addresses = append(cfg.Addresses, "http://"+n.api)
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// join creates and starts another node.
func join(t *testing.T, c *client.Client, seed *started, id string) *started {
	t.Helper()
	return joinAs(t, c, seed, id, func(*Config) {})
}

func joinAs(t *testing.T, c *client.Client, seed *started, id string, change func(*Config)) *started {
	t.Helper()
	tok, err := c.CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	cfg := config(filepath.Join(t.TempDir(), id))
	change(&cfg)
	if _, err := Join(t.Context(), JoinOptions{Config: cfg, NodeID: id, URL: "https://" + seed.api, Token: tok.Token}); err != nil {
		t.Fatal(err)
	}
	return start(t, cfg)
}

func site(t *testing.T, text string) *bytes.Reader {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, name := range []string{"index.html", "about.html", "a/b.css"} {
		w, err := z.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, name+" "+text); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return bytes.NewReader(b.Bytes())
}

func deploy(t *testing.T, c *client.Client, project, text string) fsm.Deployment {
	t.Helper()
	d, err := c.Deploy(t.Context(), client.DeployRequest{Project: project, Archive: site(t, text), Create: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Follow(t.Context(), d.ID, 0, func(api.Event) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if d, err = c.Deployment(t.Context(), d.ID); err != nil {
		t.Fatal(err)
	}
	return d
}

func browse(n *started, host, path string) (string, error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+n.ingress+path, nil)
	if err != nil {
		return "", err
	}
	req.Host = host
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, b)
	}
	return string(b), err
}
