package node

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/fsm"
)

// threeVoters starts three voters.
func threeVoters(t *testing.T, stopWithin time.Duration) (*client.Client, []*started) {
	t.Helper()
	change := func(cfg *Config) { cfg.StopWithin = stopWithin }
	cfg, created := initNode(t, "n1")
	change(&cfg)
	n1 := start(t, cfg)
	c := dial(t, created.Token, n1)
	nodes := []*started{n1, joinAs(t, c, n1, "n2", change), joinAs(t, c, n1, "n3", change)}
	await(t, "three voters in contact", func() error {
		for _, n := range nodes {
			if x := n1.fsm.State().Node(n.ID()); x == nil || x.State != fsm.NodeReady || n1.voters() != 3 {
				return fmt.Errorf("%d voters, %s is %+v", n1.voters(), n.ID(), x)
			}
		}
		return nil
	})
	return c, nodes
}

// placed deploys a site on some of the nodes and returns all nodes, starting with those that lack the site.
func placed(t *testing.T, c *client.Client, nodes []*started, archive io.ReadSeeker, replicas int) []*started {
	t.Helper()
	d, err := c.Deploy(t.Context(), client.DeployRequest{Project: "hello", Archive: archive, Create: true, Replicas: fsm.Replicas(replicas)})
	if err != nil {
		t.Fatal(err)
	}
	var out []*started
	await(t, "the deployment to be active everywhere", func() error {
		for _, n := range nodes {
			now := n.fsm.State().Deployment(d.ID)
			if now == nil || now.Status != fsm.StatusActive || len(now.Instances) != replicas {
				return fmt.Errorf("on %s it is %+v", n.ID(), now)
			}
			d = *now
		}
		return nil
	})
	for _, n := range nodes {
		if d.Serves(n.ID()) {
			out = append(out, n)
		} else {
			out = append([]*started{n}, out...)
		}
	}
	return out
}

// Non-idempotent requests relayed to a stopping node are not lost: another replica serves them, or they wait for the restart.
func TestAStoppingNodeDropsNoRelayedRequest(t *testing.T) {
	t.Parallel()
	for replicas := 1; replicas <= 2; replicas++ {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) { restartUnderLoad(t, replicas) })
	}
}

func restartUnderLoad(t *testing.T, replicas int) {
	t.Parallel()
	c, nodes := threeVoters(t, DefaultStopWithin)
	nodes = placed(t, c, nodes, site(t, "first"), replicas)
	entry := nodes[0]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if status, err := post(entry); err != nil || status != http.StatusMethodNotAllowed { // a static site's response to POST
					t.Errorf("answered %d, %v", status, err)
					return
				}
			}
		})
	}
	for range 3 {
		cfg := nodes[2].cfg
		if err := nodes[2].stop(); err != nil {
			t.Error(err)
		}
		nodes[2] = start(t, cfg)
	}
	cancel()
	wg.Wait()
}

func post(n *started) (int, error) {
	req, err := http.NewRequest(http.MethodPost, "http://"+n.ingress+"/", strings.NewReader("once"))
	if err != nil {
		return 0, err
	}
	req.Host = "hello.kontiki.localhost"
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}

// A stopping node finishes its responses, even those that take longer than three seconds. Meanwhile its API reports
// the shutdown, so that a load balancer does not close its connections.
func TestSystemStoppingNodeFinishesItsResponses(t *testing.T) {
	t.Parallel()
	c, nodes := threeVoters(t, 4*time.Minute) // a slow machine must not reach the timeout
	large := make([]byte, 32<<20)             // larger than the socket buffers
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	var archive bytes.Buffer
	z := zip.NewWriter(&archive)
	w, err := z.CreateHeader(&zip.FileHeader{Name: "index.html", Method: zip.Store})
	if err == nil {
		_, err = w.Write(large)
	}
	if err = errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	nodes = placed(t, c, nodes, bytes.NewReader(archive.Bytes()), 2)
	var responses []*http.Response
	for _, n := range nodes[:2] { // one relayed request and one served locally
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.ingress+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "hello.kontiki.localhost"
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		responses = append(responses, resp)
	}
	ended := make(chan error, 2)
	for _, n := range nodes[:2] {
		go func() { ended <- n.stop() }()
	}
	for _, n := range nodes[:2] { // only the requests in flight delay the shutdown
		await(t, n.ID()+" to have left the group", func() error {
			if state := n.cluster.Stats().State; state != "Shutdown" {
				return fmt.Errorf("its Raft state is %s", state)
			}
			return nil
		})
		await(t, n.ID()+" to report the shutdown", func() error {
			res, err := http.Get("http://" + n.api + "/api/projects")
			if err != nil {
				return err
			}
			defer res.Body.Close()
			if text, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(text), "is stopping") {
				return fmt.Errorf("%s: %s", res.Status, text)
			}
			return nil
		})
	}
	for _, resp := range responses {
		if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, large) {
			t.Errorf("%d bytes of %d arrive, %v", len(got), len(large), err)
		}
	}
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}
