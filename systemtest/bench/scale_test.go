//go:build bench

package bench

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// saveProfile records a node's CPU profile in the background, if KONTIKI_PROFILES names a directory for it. wait returns when
// the file is saved.
func saveProfile(t *testing.T, c *harness.Cluster, n *harness.Node, name string, d time.Duration) (wait func()) {
	dir := os.Getenv("KONTIKI_PROFILES")
	if dir == "" {
		return func() {}
	}
	var wg sync.WaitGroup
	through := c.Client(t, n)
	wg.Go(func() {
		profile, err := through.Profile(t.Context(), n.Name, "cpu", d)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name+".pprof"), profile, 0o644)
		}
		if err != nil {
			t.Errorf("profile %s: %v", name, err)
		}
	})
	return wg.Wait
}

// largeCluster has non-voters. It asks one node for the status, because each request reaches every node.
type largeCluster struct{ *harness.Cluster }

// startLarge admits the non-voters before it starts them, which takes fewer log entries on running nodes.
func startLarge(t *testing.T, size int) largeCluster {
	c, dir := harness.StartCluster(t, fsm.MaxVoters, harness.Options{}), harness.RunDir(t)
	for len(c.Nodes) < size {
		name := fmt.Sprint("n", len(c.Nodes)+1)
		c.Join(t, c.AddNode(t, filepath.Join(dir, name), name))
	}
	for batch := range slices.Chunk(c.Nodes[fsm.MaxVoters:], 10) {
		for _, n := range batch {
			n.Start(t)
		}
		c.AwaitReady(t, batch...)
	}
	return largeCluster{c}
}

func (c largeCluster) status(t *testing.T) api.ClusterStatus {
	t.Helper()
	c.AwaitMembers(t)
	s, err := c.Client(t).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// deployRandomSite uploads 5 MB that neither compress nor deduplicate, and returns the time until they are live on every node.
func (c largeCluster) deployRandomSite(t *testing.T, project string) time.Duration {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	large := make([]byte, 5<<20)
	rand.Read(large)
	for name, content := range map[string][]byte{"index.html": []byte(project), "large.bin": large} {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write(content) // Close reports an error
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	syscall.Sync() // so that it does not wait for earlier writes
	through, began := c.Client(t), time.Now()
	d, err := through.Deploy(t.Context(), client.DeployRequest{Project: project, Archive: bytes.NewReader(archive.Bytes()),
		ContentType: "application/x-tar", Create: true})
	if err != nil {
		t.Fatal(err)
	}
	// A node that stalls for node_away is left out, and gets the site afterwards.
	for d = harness.Follow(t, through, d.ID, 5*time.Minute); len(d.Instances) < len(c.Nodes); d, err = through.Deployment(t.Context(), d.ID) {
		if err != nil || d.Status != fsm.StatusActive || time.Since(began) > 5*time.Minute {
			t.Fatalf("the site is %s, on %d of %d nodes: %v", d.Status, len(d.Instances), len(c.Nodes), err)
		}
		time.Sleep(200 * time.Millisecond)
	}
	return time.Since(began)
}

// deploySites returns the times of three deployments, and the number of elections during them.
func (c largeCluster) deploySites(t *testing.T) (took []time.Duration, elections uint64) {
	before := c.status(t)
	for i := range 3 {
		time.Sleep(3 * time.Second)
		name := fmt.Sprintf("site-%d-%d", len(c.Nodes), i)
		took = append(took, c.deployRandomSite(t, name))
	}
	slices.Sort(took)
	return took, c.status(t).Term - before.Term
}

// write returns when a write through the node has been acknowledged.
func (c largeCluster) write(t *testing.T, through *harness.Node, name string) {
	t.Helper()
	if _, err := c.ClientWith(t, client.Config{Patience: 2 * time.Minute}, through).CreateProject(t.Context(), api.ProjectCreate{Name: name}); err != nil {
		t.Fatal(err)
	}
}

// killLeader returns the time from killing the leader until a write through a non-voter is acknowledged.
func (c largeCluster) killLeader(t *testing.T, name string) time.Duration {
	s := c.status(t)
	leader := c.Node(s.Leader)
	learner := s.Peers[slices.IndexFunc(s.Peers, func(p api.Peer) bool { return p.Role == api.RoleLearner })]
	time.Sleep(3 * time.Second)
	began := time.Now()
	leader.Kill(t)
	c.write(t, c.Node(learner.ID), name)
	took := time.Since(began)
	leader.Start(t)
	c.AwaitReady(t, leader)
	return took
}

// restartAll returns the times from starting all nodes at once until a write is acknowledged, and until all are ready.
func (c largeCluster) restartAll(t *testing.T) (written, ready time.Duration) {
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	began := time.Now()
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.write(t, c.Nodes[len(c.Nodes)-1], "restarted")
	written = time.Since(began)
	c.AwaitReady(t, c.Nodes...)
	return written, time.Since(began)
}

// TestBenchHundredNodes runs real nodes without Docker.
func TestBenchHundredNodes(t *testing.T) {
	small := startLarge(t, 30)
	base, _ := small.deploySites(t)
	small.End(t)

	c := startLarge(t, 100)
	leader := c.Node(c.status(t).Leader)
	time.Sleep(5 * time.Second) // let startup work finish
	before, began := cpuTime(t, leader.Cmd.Process.Pid), time.Now()
	time.Sleep(20 * time.Second)
	share := 100 * float64(cpuTime(t, leader.Cmd.Process.Pid)-before) / float64(time.Since(began))
	header("The leader of 100 idle nodes", "of a core", "target")
	row(fmt.Sprintf("%.1f %%", share), "10.0 %")
	if share > 10 {
		t.Errorf("an idle leader takes %.1f %% of a core, the target is 10 %%", share)
	}
	saveProfile(t, c.Cluster, leader, "idle-leader", 10*time.Second)()

	took, elections := c.deploySites(t)
	header("A 5 MB site until it is live on every node, median of three", "100 nodes", "30 nodes", "ratio", "target", "elections")
	row(took[1].Round(time.Millisecond), base[1].Round(time.Millisecond), fmt.Sprintf("%.2fx", float64(took[1])/float64(base[1])), "4.00x", elections)
	atMost(t, "the site on 100 nodes", took[1], 4*base[1])
	if elections > 0 {
		t.Errorf("%d elections during the deployments", elections)
	}

	var failovers []time.Duration
	for i := range 3 {
		failovers = append(failovers, c.killLeader(t, fmt.Sprint("after-", i)).Round(time.Millisecond))
	}
	header("Leader of 100 killed → next write through a non-voter", "shortest", "longest", "target")
	row(slices.Min(failovers), slices.Max(failovers), "2s")
	atMost(t, "the longest failover", slices.Max(failovers), 2*time.Second)

	written, ready := c.restartAll(t)
	header("100 nodes killed and started at once", "first write", "all ready", "target")
	row(written.Round(time.Millisecond), ready.Round(time.Millisecond), "30s")
	atMost(t, "the first write after the restart", written, 30*time.Second)
}
