package deploy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// An application with one replica crashes until the engine gives up, is repaired, and does so again.
func TestSystemCrashLoopStatus(t *testing.T) {
	t.Parallel()
	o := harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"full_pass": "5s", "node_away": "30s"}} // a slow restart must not move the replica
	// A new leader does not know when the earlier restarts happened, so it would detect the crash loop later.
	o.Env = func(*harness.Node) []string { return harness.StableLeader }
	c, check := harness.StartCluster(t, 3, o), harness.QuickHealthCheck()
	check.Interval = new(fsm.Millis(1000)) // the checks must outlast the delay with which the engine reports an exit
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "v1"), api.Spec{Health: check}), fsm.StatusActive)
	home, status, all := c.Node(d.Instances[0].Node), harness.WatchStatus(t, c, "shop"), c.Client(t)
	reported := func(health fsm.HealthStatus, restarts int) (replica fsm.Instance) {
		t.Helper()
		harness.Await(t, fmt.Sprintf("the replica is %s after %d restarts", health, restarts), time.Minute, func() error {
			now, err := all.Deployment(t.Context(), d.ID)
			if err != nil {
				return err
			}
			if replica = now.Instances[0]; replica.Status != health || replica.Restarts != restarts {
				return fmt.Errorf("it is %+v", replica)
			}
			return nil
		})
		status.Check(t)
		return replica
	}
	for crashes, before := range []fsm.HealthStatus{"healthy", "healthy", "healthy", "healthy", "healthy", "degraded", "degraded", "degraded"} {
		reported(before, crashes)
		crash(t, home, "shop")
	}
	if replica := reported(fsm.HealthUnhealthy, 7); replica.Reason != "crash loop: container exited with code 3" {
		t.Errorf("the reason is %q", replica.Reason)
	}
	harness.WantText(t, string(home.Run(t, "status", "shop", "--server", c.URL(home), "--token", c.Token)), "on 0 of 1 nodes", "restarted 7 times")

	old := c.Leader(t)
	if old == home {
		c.Depose(t, old)
	} else {
		old.Kill(t)
	}
	if replica := reported(fsm.HealthDegraded, 8); !replica.InCrashLoop() {
		t.Errorf("under the next leader it is %+v", replica)
	}
}

// crash makes a project's application exit once. It sends a POST, because the ingress would retry a GET on the restarted
// container.
func crash(t *testing.T, n *harness.Node, project string) {
	t.Helper()
	req, err := http.NewRequest(http.MethodPost, "http://"+n.IngressAddr+"/exit?code=3", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = harness.Host(project)
	res, err := harness.NoKeepAlive.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode < http.StatusInternalServerError {
		t.Fatalf("the application did not exit: status %d", res.StatusCode)
	}
}

func TestSystemLostNodeReportsNoUsage(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Settings: map[string]any{"node_away": "1s", "node_lost": "2s"}})
	leader := c.Leader(t)
	lost, all := c.Others(leader)[0], c.Client(t, leader)
	peer := func() api.Peer {
		peers, err := all.Peers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return peers.Items[slices.IndexFunc(peers.Items, func(p api.Peer) bool { return p.ID == lost.Name })]
	}
	harness.Await(t, "the node has reported", time.Minute, func() error {
		if p := peer(); p.Disk == nil {
			return fmt.Errorf("it is %+v", p)
		}
		return nil
	})
	lost.Kill(t)
	c.AwaitState(t, lost, fsm.NodeLost)
	if p := peer(); p.Lag == 0 || p.Disk != nil || p.Containers != nil {
		t.Errorf("the lost node is %+v", p)
	}
	metrics, err := c.RequestOnce(c.LeaderAmong(t, c.Others(lost)), http.MethodGet, "/metrics", "", "")
	if text := string(metrics.Body); err != nil || !strings.Contains(text, "kontiki_nodes") || strings.Contains(text, `kontiki_node_disk_free_bytes{node="`+lost.Name) {
		t.Errorf("the metrics are %s, %v", text, err)
	}
}

// The first request after /readyz succeeds, for a site and for an application that starts slowly.
func TestSystemRestoredNodeReadiness(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]})
	first := c.Nodes[0]
	c.Publish(t, "site", "one")
	c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck(), Env: map[string]string{"START_AFTER_MS": "1000"}}), fsm.StatusActive)
	key, file := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "backup.age")
	public := strings.TrimSpace(string(first.Run(t, "backup", "key", key)))
	first.Run(t, "backup", file, "--recipient", public, "--server", c.URL(first), "--token", c.Token)
	first.Stop(t)

	next := &harness.Cluster{ID: c.ID, Token: c.Token}
	t.Cleanup(func() { next.End(t) })
	n := next.AddNode(t, filepath.Join(harness.RunDir(t), "n2"), "n2")
	next.OnDocker(t, n, "")
	n.Run(t, append([]string{"restore", file, "--identity-file", key}, n.Flags()...)...)
	n.Start(t)
	harness.Await(t, "the restored node is ready", 2*time.Minute, func() error { return next.Client(t).Ready(t.Context()) })
	for project, want := range map[string]string{"site": "one", "shop": "v1"} {
		if got, err := harness.Get(n, harness.Host(project), "/"); err != nil || got != want {
			t.Errorf("the node is ready, and %s responds with %q, %v", project, got, err)
		}
	}
}

// unreliableProxy forwards TCP connections. While it is down it either closes them or silently drops their data.
type unreliableProxy struct {
	down   atomic.Bool
	silent bool
}

func (p *unreliableProxy) listen(t *testing.T, upstream string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", upstream)
			if err != nil {
				in.Close()
				continue
			}
			done := make(chan struct{}, 2)
			wg.Go(func() { p.copy(in, out); done <- struct{}{} })
			wg.Go(func() { p.copy(out, in); done <- struct{}{} })
			wg.Go(func() {
				select {
				case <-done:
				case <-t.Context().Done():
				}
				in.Close()
				out.Close()
			})
		}
	})
	return l.Addr().String()
}

func (p *unreliableProxy) copy(to io.Writer, from io.Reader) {
	broken, buf := false, make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if broken = broken || p.down.Load(); err != nil || broken && !p.silent {
			return
		}
		if broken {
			continue
		}
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

func TestSystemDashboardShowsLostConnection(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	c.Publish(t, "shop", "one")
	for name, silent := range map[string]bool{"closed": false, "hanging": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy := &unreliableProxy{silent: silent}
			p := harness.NewBrowser(t, proxy.listen(t, c.Nodes[0].APIAddr))
			p.SignIn(c.Token)
			const online = "document.querySelector('#summary .st:not(.unknown)') && !document.getElementById('offline').checkVisibility()"
			const colour = "getComputedStyle(document.querySelector('.lanes .up')).backgroundColor"
			p.AwaitCondition("see the cluster's status", online+" && document.querySelector('.lanes .up')")
			green := harness.Evaluate[string](p, colour)
			proxy.down.Store(true)
			p.AwaitText("Connection lost.")
			if verdict := harness.Evaluate[string](p, "document.querySelector('#summary h1').innerText"); verdict != "Unknown" || harness.Evaluate[string](p, colour) == green {
				t.Errorf("without a connection the verdict is %q and the replica is %s", verdict, harness.Evaluate[string](p, colour))
			}
			proxy.down.Store(false)
			p.AwaitCondition("see the status again", online+" && "+colour+" === "+harness.Quoted(green))
		})
	}
}
