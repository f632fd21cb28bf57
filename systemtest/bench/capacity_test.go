//go:build bench

package bench

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/systemtest/harness"
)

// resident returns the resident memory of a node's process, in MB.
func resident(t *testing.T, n *harness.Node) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	kb, err := strconv.Atoi(strings.Fields(rest)[0])
	if err != nil {
		t.Fatal(err)
	}
	return kb / 1000
}

// storedBytes returns the disk usage of a node's files, in MB.
func storedBytes(t *testing.T, n *harness.Node) int64 {
	t.Helper()
	var blocks int64
	err := filepath.WalkDir(n.Data(), func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) { // the running node removed the file
			return nil
		}
		if err == nil {
			blocks += info.Sys().(*syscall.Stat_t).Blocks
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return blocks * 512 / 1_000_000
}

// measureFailover kills the leader and returns the time until another node acknowledges a write.
func measureFailover(t *testing.T, c *harness.Cluster, name string) time.Duration {
	t.Helper()
	leader := c.Leader(t)
	through := c.Client(t, c.Others(leader)...)
	began := time.Now()
	leader.Kill(t)
	if _, err := through.CreateProject(t.Context(), api.ProjectCreate{Name: name}); err != nil {
		t.Fatal(err)
	}
	took := time.Since(began)
	leader.Start(t)
	c.AwaitReady(t, leader)
	c.AwaitMembers(t)
	return took
}

// TestBenchCapacity measures a three-node cluster with 1000 sites (set KONTIKI_LOAD to change the number). The nodes,
// clients, users and database all share this machine.
func TestBenchCapacity(t *testing.T) {
	l := harness.StartLoaded(t, 1000, harness.Options{})
	l.Deploy = harness.DeploySite(t)
	empty := resident(t, l.Nodes[0])
	first, again := l.Round(t, "first"), l.Round(t, "second")
	web := benchClient()
	pages := rate(t, ingressClients, func(w, i int) error {
		status, body, err := harness.Fetch(web, l.Nodes[i%len(l.Nodes)], harness.Host(l.Projects[(w*7919+i)%len(l.Projects)].Name))
		if err == nil && (status != http.StatusOK || body != "second") {
			err = fmt.Errorf("%d %.200q", status, body)
		}
		return err
	})
	most, disk := 0, int64(0)
	for _, n := range l.Nodes {
		most, disk = max(most, resident(t, n)), max(disk, storedBytes(t, n))
	}
	var failovers []time.Duration
	for i := range 5 {
		failovers = append(failovers, measureFailover(t, l.Cluster, fmt.Sprint("after-", i)))
	}
	header(fmt.Sprintf("Three nodes with %d sites of 20 files on %d cores, load %s", len(l.Projects), runtime.NumCPU(), load()),
		"deployed/min", "replaced/min", "pages/s", "failover p50", "MB at first", "MB a node", "disk MB a node")
	row(fmt.Sprintf("%.0f", first), fmt.Sprintf("%.0f", again), fmt.Sprintf("%.0f", pages), harness.Median(failovers).Round(time.Millisecond), empty, most, disk)
}
