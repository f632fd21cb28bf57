package consensus

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A hundred clients send the same upload with the same idempotency key through all nodes while the leader is killed.
// Exactly one deployment is created.
func TestSystemDuplicateRequestsCreateOneDeployment(t *testing.T) {
	t.Parallel()
	const key = "the-only-one"
	c := harness.StartCluster(t, 3, harness.Options{})
	archive := harness.Site(t, "once")
	leader := c.Leader(t)
	made := make(chan fsm.Deployment, 100)
	var clients sync.WaitGroup
	for i := range 100 {
		order := append(append([]*harness.Node{}, c.Nodes[i%3:]...), c.Nodes[:i%3]...)
		one := c.ClientWith(t, client.Config{Patience: harness.Slack * 60 * time.Second}, order...)
		clients.Go(func() {
			d, err := one.Deploy(client.WithKey(t.Context(), key),
				client.DeployRequest{Project: "once", Archive: bytes.NewReader(archive), Create: true})
			if err != nil {
				t.Errorf("one of the hundred: %v", err)
			}
			made <- d
		})
	}
	first := <-made
	leader.Kill(t)
	clients.Wait()
	close(made)
	all := c.Client(t)
	for d := range made {
		all.Observe(d.ModifyIndex)
		if d.ID != first.ID {
			t.Errorf("one of the hundred made deployment %s, another one %s", first.ID, d.ID)
		}
	}
	d := harness.Follow(t, all, first.ID, 60*time.Second)
	if d.Status != fsm.StatusActive || d.Number != 1 {
		t.Errorf("deployment %d is %s: %+v", d.Number, d.Status, d.Failure)
	}
	leader.Start(t)
	c.AwaitReady(t, leader)
	c.AwaitSettled(t, map[string]string{"once": first.ID})
	if ds, err := harness.Deployments(t, c.Client(t)); err != nil || len(ds) != 1 {
		t.Errorf("there are %d deployments, %v", len(ds), err)
	}

	_, err := c.Client(t).Deploy(client.WithKey(t.Context(), key),
		client.DeployRequest{Project: "once", Archive: bytes.NewReader(harness.Site(t, "another"))})
	if errs.CodeOf(err) != errs.IdempotencyReuse {
		t.Errorf("another upload under the same key: %v", err)
	}
}

func TestSystemStatesAreEqualUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Race: true})
	ws := startWriter(t, c, 4, c.Nodes...)
	stop := make(chan struct{})
	var deploying sync.WaitGroup
	one := c.Client(t)
	deploying.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			d, err := one.Deploy(t.Context(), client.DeployRequest{Project: fmt.Sprintf("site-%d", i%5),
				Archive: bytes.NewReader(harness.Site(t, fmt.Sprint(i))), Create: true})
			if err == nil {
				err = one.Follow(t.Context(), d.ID, 0, func(api.Event) error { return nil })
			}
			if err != nil {
				t.Errorf("deploy: %v", err)
			}
		}
	})
	all, indexes := c.Client(t), map[uint64]bool{}
	for range 50 {
		var h api.Hashes
		harness.Await(t, "every node reports its hash", 20*time.Second, func() (err error) {
			if h, err = all.Hashes(t.Context()); err == nil && len(h.Errors) > 0 {
				return fmt.Errorf("%v", h.Errors)
			}
			return err
		})
		if !h.Equal || len(h.Hashes) != 3 {
			t.Errorf("at index %d: %v", h.Index, h.Hashes)
		}
		indexes[h.Index] = true
		awaitProgress(t, c, 3)
	}
	close(stop)
	deploying.Wait()
	ws.stop()
	accepted, unknown, refused, _ := ws.sum()
	t.Logf("equal at %d indexes, over %d writes", len(indexes), accepted)
	if unknown+refused > 0 {
		t.Errorf("%d writes of unknown outcome, %d refused", unknown, refused)
	}
	ws.check(t, c)
}

// slowReader requests a large page and reads the response in parts.
type slowReader struct {
	body io.ReadCloser
	got  bytes.Buffer
}

const largeSize = 24 << 20 // larger than the kernel's socket buffers

func startReading(t *testing.T, n *harness.Node, host string) *slowReader {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, "http://"+n.IngressAddr+"/large.txt", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = host
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = res.Body.Close() })
	if res.StatusCode != http.StatusOK {
		t.Fatalf("node %s answers %s", n.Name, res.Status)
	}
	return &slowReader{body: res.Body}
}

func (r *slowReader) read(t *testing.T, most int64) {
	t.Helper()
	if _, err := io.CopyN(&r.got, r.body, most); err != nil && err != io.EOF {
		t.Fatalf("a slow reader was cut off after %d bytes: %v", r.got.Len(), err)
	}
}

// Switching deployments drops no request, even if the leader is killed. This holds for many keep-alive clients, and for
// a client that is still reading the old deployment's page.
func TestSystemSwitchDropsNoRequest(t *testing.T) {
	t.Parallel()
	b := harness.NewTestbed(t, harness.Options{Settings: fastNodeAway, LargePage: largeSize})
	more := harness.Probe(t, b.Cluster, harness.MainProject, 4, 20*time.Millisecond) // 200 requests per second, in addition to the testbed's 130
	began, requests := time.Now(), 0
	rounds := 2 // one without and one with a killed leader
	if harness.FullRun() {
		rounds = 6
	}
	for round := range rounds {
		old, next := b.Version, b.Next()
		readers := make([]*slowReader, 0, len(b.Nodes))
		leader := b.Leader(t)
		for _, n := range b.Others(leader) {
			r := startReading(t, n, harness.Host(harness.MainProject))
			r.read(t, largeSize/4)
			readers = append(readers, r)
		}
		b.Users.Allow(old, next)
		more.Allow(old, next)
		p := b.Deploy(t, b, b.Others(leader)[0], next, harness.Change{})
		if round%2 == 1 {
			leader.Kill(t)
		}
		b.Expect(t, p.End(t), fsm.StatusActive)
		if round%2 == 1 {
			leader.Start(t)
		}
		b.Version = next
		b.Check(t)
		more.Allow(next)
		for _, r := range readers {
			r.read(t, largeSize)
			if want := harness.LargePage(old, largeSize); !bytes.Equal(r.got.Bytes(), want) {
				t.Errorf("a slow reader of %q got %d bytes, not its %d", old, r.got.Len(), len(want))
			}
		}
		requests += more.Check(t)
	}
	t.Logf("%d requests in %s, none failed", requests, time.Since(began).Round(time.Millisecond))
}
