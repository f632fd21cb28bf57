//go:build bench

package systemtest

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
)

// resident returns the resident memory of a node's process, in MB.
func (n *node) resident(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.cmd.Process.Pid))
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

// stored returns the disk usage of a node's files, in MB.
func (n *node) stored(t *testing.T) int64 {
	t.Helper()
	var blocks int64
	err := filepath.WalkDir(n.data(), func(_ string, d fs.DirEntry, err error) error {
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

// failover kills the leader and returns the time until another node acknowledges a write.
func (c *cluster) failover(t *testing.T, name string) time.Duration {
	t.Helper()
	leader := c.leader(t)
	through := c.client(t, c.others(leader)...)
	began := time.Now()
	leader.kill(t)
	if _, err := through.CreateProject(t.Context(), api.ProjectCreate{Name: name}); err != nil {
		t.Fatal(err)
	}
	took := time.Since(began)
	leader.start(t)
	c.awaitReady(t, leader)
	c.awaitMembers(t)
	return took
}

// TestBenchCapacity measures a three-node cluster with 1000 sites (set KONTIKI_LOAD to change the number). The nodes,
// clients, users and database all share this machine.
func TestBenchCapacity(t *testing.T) {
	l := startLoaded(t, 1000, options{})
	l.deploy = deploySite(t)
	empty := l.nodes[0].resident(t)
	first, again := l.round(t, "first"), l.round(t, "second")
	web := benchClient()
	pages := rate(t, ingressClients, func(w, i int) error {
		status, body, err := fetch(web, l.nodes[i%len(l.nodes)], host(l.projects[(w*7919+i)%len(l.projects)].name))
		if err == nil && (status != http.StatusOK || body != "second") {
			err = fmt.Errorf("%d %.200q", status, body)
		}
		return err
	})
	most, disk := 0, int64(0)
	for _, n := range l.nodes {
		most, disk = max(most, n.resident(t)), max(disk, n.stored(t))
	}
	var failovers []time.Duration
	for i := range 5 {
		failovers = append(failovers, l.failover(t, fmt.Sprint("after-", i)))
	}
	header(fmt.Sprintf("Three nodes with %d sites of 20 files on %d cores, load %s", len(l.projects), runtime.NumCPU(), load()),
		"deployed/min", "replaced/min", "pages/s", "failover p50", "MB at first", "MB a node", "disk MB a node")
	row(fmt.Sprintf("%.0f", first), fmt.Sprintf("%.0f", again), fmt.Sprintf("%.0f", pages), median(failovers).Round(time.Millisecond), empty, most, disk)
}
