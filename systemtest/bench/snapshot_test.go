//go:build bench

package bench

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/mirror/pgserver"
	"kontiki/systemtest/harness"
)

const (
	pgbenchScale     = "67"  // 1 GB of tables and indexes; the write-ahead log adds almost as much
	pgbenchRate      = "200" // transactions per second
	snapshotMemoryMB = 150
)

// pgbench returns a pgbench command that connects to the database on its current owner.
func pgbench(t *testing.T, db *harness.Database, args ...string) *exec.Cmd {
	t.Helper()
	published := harness.DockerFields(t, "port", db.Containers(t, "kontiki.node="+db.Owner.Name)[0], "5432/tcp")
	address, port, err := net.SplitHostPort(published[0])
	bin, missing := pgserver.Programs()
	if err := errors.Join(err, missing); err != nil {
		t.Fatal(err)
	}
	return exec.CommandContext(t.Context(), filepath.Join(bin, "pgbench"), slices.Concat([]string{"-h", address, "-p", port, "-U", "postgres"}, args, []string{"postgres"})...)
}

// startBenchDatabase deploys PostgreSQL with default settings as the project "db", and fills it with 1 GB of pgbench data.
func startBenchDatabase(t *testing.T, c *harness.Cluster) *harness.Database {
	t.Helper()
	db := harness.StartDatabase(t, c, api.Spec{})
	if out, err := pgbench(t, db, "--initialize", "--init-steps", "dtGvp", "--scale", pgbenchScale).CombinedOutput(); err != nil {
		t.Fatalf("pgbench --initialize: %v\n%s", err, out)
	}
	db.AwaitSQL(t, db.Owner, "CHECKPOINT")
	return db
}

// startPgbench runs pgbench until the test ends or the database closes its connections. running reports whether it still does.
func startPgbench(t *testing.T, db *harness.Database) (running func() bool) {
	t.Helper()
	cmd, done := pgbench(t, db, "--no-vacuum", "--client", "4", "--rate", pgbenchRate, "--time", "3600"), make(chan struct{})
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _ = cmd.Wait(); close(done) }() // it is killed
	t.Cleanup(func() { <-done })
	return func() bool {
		select {
		case <-done:
			return false
		default:
			return true
		}
	}
}

// onlyVolumePath returns the directory of the only volume of the cluster's only application container.
func onlyVolumePath(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	return harness.DockerFields(t, "inspect", "--format", `{{range .Mounts}}{{if eq .Type "volume"}}{{.Source}}{{end}}{{end}}`, c.Containers(t)[0])[0]
}

// sizeOfTree returns the total size of the files below dir. It skips files that are removed meanwhile.
func sizeOfTree(dir string) (total int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if info, err := d.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}

// memoryWithHelpers returns the proportional set size, in bytes, of the node, its child processes and its helper containers.
// suffix is the end of the names of the cluster's volumes.
func memoryWithHelpers(n *harness.Node, suffix string) (total uint64) {
	all, _ := procfs.AllProcs() // processes exit while they are read, so errors are skipped
	for _, p := range all {
		stat, _ := p.Stat()
		counts := p.PID == n.Cmd.Process.Pid || stat.PPID == n.Cmd.Process.Pid
		if line, _ := p.CmdLine(); !counts && slices.Contains(line, "volume-data") {
			mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", p.PID))
			counts = bytes.Contains(mounts, []byte(suffix))
		}
		if counts {
			memory, _ := p.ProcSMapsRollup()
			total += memory.Pss
		}
	}
	return total
}

// checkSnapshotMemory creates a first and an incremental snapshot of the project "db" and restores one. It checks the peak
// memory of each step against that of the idle node.
func checkSnapshotMemory(t *testing.T, c *harness.Cluster, title string, between func()) {
	t.Helper()
	n, volume := c.Nodes[0], filepath.Base(filepath.Dir(onlyVolumePath(t, c)))
	suffix := volume[strings.LastIndex(volume, "_"):]
	idle := memoryWithHelpers(n, suffix)
	header(title+": peak memory of the node and its helpers beyond the idle node's, load "+load(), "", "MB", "target", "time")
	measure := func(what string, args ...string) {
		peak, done, began := idle, make(chan struct{}), time.Now()
		var sampler sync.WaitGroup
		sampler.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(100 * time.Millisecond):
					peak = max(peak, memoryWithHelpers(n, suffix))
				}
			}
		})
		func() {
			defer sampler.Wait()
			defer close(done)
			t.Log(c.CLI(t, n, append([]string{"volume"}, args...)...))
		}()
		extra := (peak - idle) / 1e6
		row(what, extra, snapshotMemoryMB, time.Since(began).Round(100*time.Millisecond))
		if extra > snapshotMemoryMB {
			t.Errorf("%s: %d MB of extra memory, the target is %d MB", what, extra, snapshotMemoryMB)
		}
	}
	measure("first", "snapshot", "db")
	measure("incremental", "snapshot", "db")
	between()
	measure("restore", "restore", "db", "--snapshot", "2", "--yes")
}

// Kontiki and restic take turns on the same live data directory. restic does not pause the database, so its copies are not
// consistent.
func TestBenchSnapshot(t *testing.T) {
	const rounds = 3
	db := startBenchDatabase(t, harness.StartCluster(t, 1, withDefaults(1)))
	data, repository, cache := onlyVolumePath(t, db.Cluster), t.TempDir(), t.TempDir()
	restic := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), "restic", append(args, "--quiet", "--repo", repository, "--cache-dir", cache)...)
		cmd.Env = append(os.Environ(), "RESTIC_PASSWORD=benchmark")
		const fileVanished = 3
		if out, err := cmd.CombinedOutput(); err != nil && cmd.ProcessState.ExitCode() != fileVanished {
			t.Fatalf("restic %s: %v\n%s", args[0], err, out)
		}
	}
	tools := []struct {
		store  string
		backUp func()
	}{
		{store: db.Owner.Data("snapshots"), backUp: func() { db.CLI(t, db.Owner, "volume", "snapshot", "db") }},
		{store: repository, backUp: func() { restic("backup", data) }},
	}
	restic("init")
	tools[1].backUp()
	running := startPgbench(t, db)
	tools[0].backUp()
	for _, interval := range []time.Duration{3 * time.Second, time.Minute} { // a minute is the shortest schedule
		var took [2][]time.Duration
		var added [2][]int64
		for range rounds + 1 {
			for i, tool := range tools {
				time.Sleep(interval / 2) // let pgbench change the data
				before, began := sizeOfTree(tool.store), time.Now()
				tool.backUp()
				took[i], added[i] = append(took[i], time.Since(began)), append(added[i], sizeOfTree(tool.store)-before)
			}
		}
		// The first round follows a different interval.
		ours, theirs := harness.Median(took[0][1:]), harness.Median(took[1][1:])
		ourBytes, theirBytes := slices.Sorted(slices.Values(added[0][1:]))[rounds/2], slices.Sorted(slices.Values(added[1][1:]))[rounds/2]
		header(fmt.Sprintf("Incremental snapshot of PostgreSQL (%d MB with its log) after %s of pgbench, median of %d, load %s", sizeOfTree(data)/1e6, interval, rounds, load()), "", "kontiki", "restic", "ratio")
		row("time", ours.Round(time.Millisecond), theirs.Round(time.Millisecond), fmt.Sprintf("%.2fx", ours.Seconds()/theirs.Seconds()))
		row("bytes", ourBytes, theirBytes, fmt.Sprintf("%.2fx", float64(ourBytes)/float64(theirBytes)))
		if ours >= theirs || ourBytes >= theirBytes {
			t.Errorf("after %s: the target is less time and fewer bytes than restic", interval)
		}
	}
	all, err := db.Client(t).Snapshots(t.Context(), "db")
	if err != nil || !running() {
		t.Fatalf("pgbench is running: %t; listing the snapshots: %v", running(), err)
	}
	var pauses []time.Duration
	for _, v := range all.Items {
		pauses = append(pauses, v.Pause.Std())
	}
	row("longest pause", slices.Max(pauses))
	atMost(t, "the longest pause", slices.Max(pauses), 500*time.Millisecond)
}

// Background load does not affect these figures much.
func TestBenchSnapshotMemory(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) {
		db := startBenchDatabase(t, harness.StartCluster(t, 1, withDefaults(1)))
		running := startPgbench(t, db)
		checkSnapshotMemory(t, db.Cluster, "PostgreSQL under pgbench", func() {
			if !running() {
				t.Error("pgbench has exited")
			}
		})
	})
	withFiles := func(t *testing.T, title string, fill func(dir string)) {
		c := harness.StartCluster(t, 1, withDefaults(1))
		c.AwaitStatus(t, c.DeployImage(t, "db", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck(), Snapshots: harness.NoSnapshots(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}), fsm.StatusActive)
		dir := onlyVolumePath(t, c)
		fill(dir)
		want := sizeOfTree(dir)
		checkSnapshotMemory(t, c, title, func() {})
		if got := sizeOfTree(onlyVolumePath(t, c)); got != want {
			t.Errorf("restored %d of %d bytes", got, want)
		}
	}
	t.Run("SmallFiles", func(t *testing.T) {
		withFiles(t, "200,000 files of 1 kB", func(dir string) { writeTextFiles(t, dir, 1, 200_000, 1000) })
	})
	// Memory depends on the number of distinct blocks, and one file is the worst case. The content compresses well, which saves time.
	t.Run("LargeFile", func(t *testing.T) {
		withFiles(t, "One file of 10 GB", func(dir string) {
			f, err := os.Create(filepath.Join(dir, "table"))
			part := make([]byte, 1<<20)
			for at := 0; at < 10e9 && err == nil; at += len(part) {
				for i := 0; i < len(part); i += 4096 {
					copy(part[i:], strconv.Itoa(at+i))
				}
				_, err = f.Write(part)
			}
			if err := errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
		})
	})
}
