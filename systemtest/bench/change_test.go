//go:build bench

package bench

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

const (
	changeRounds = 3
	changeBudget = 5_000_000 // bytes that a one-line change may send, and store
)

// writeTextFiles fills dir with files of random hexadecimal text, which compresses to about half.
func writeTextFiles(t *testing.T, dir string, seed byte, count, size int) {
	t.Helper()
	random, raw := rand.NewChaCha8([32]byte{seed}), make([]byte, size/2)
	for i := range count {
		_, _ = random.Read(raw) // never fails
		writeBenchFile(t, filepath.Join(dir, fmt.Sprintf("%d/%d.html", i/100, i)), hex.AppendEncode(nil, raw))
	}
}

func writeBenchFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// contentBytes returns the disk space of a node's blobs and releases. It counts hard links once.
func contentBytes(t *testing.T, n *harness.Node) (total int64) {
	t.Helper()
	seen := map[uint64]bool{}
	for _, dir := range []string{"blobs", "static"} {
		err := filepath.WalkDir(n.Data(dir), func(path string, _ fs.DirEntry, err error) error {
			var stat syscall.Stat_t
			if err == nil {
				err = syscall.Lstat(path, &stat)
			}
			if err == nil && !seen[stat.Ino] {
				seen[stat.Ino], total = true, total+stat.Blocks*512
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return total
}

// deployFolder runs kontiki deploy against a server. It returns the time until the deployment is live, and the CLI's
// resource usage.
func deployFolder(t *testing.T, c *harness.Cluster, server, dir, project string) (time.Duration, *syscall.Rusage) {
	t.Helper()
	cli := c.Nodes[0].Command(t, "deploy", dir, "--project", project, "--yes", "--server", server, "--token", c.Token)
	syscall.Sync() // so that the node's syncs do not flush the benchmark's own files
	began := time.Now()
	if out, err := cli.CombinedOutput(); err != nil {
		t.Fatalf("kontiki deploy: %v\n%s", err, out)
	}
	return time.Since(began), cli.ProcessState.SysUsage().(*syscall.Rusage)
}

// checkChangeCost deploys a changed folder through a proxy, and checks how many bytes are sent and stored.
func checkChangeCost(t *testing.T, c *harness.Cluster, dir, project string) {
	t.Helper()
	n := c.Nodes[0]
	var sent atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.APIAddr})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent.Add(r.ContentLength)
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	before := contentBytes(t, n)
	deployFolder(t, c, proxy.URL, dir, project)
	stored := contentBytes(t, n) - before
	row("bytes sent", sent.Load(), "", "", changeBudget)
	row("bytes stored", stored, "", "", changeBudget)
	if sent.Load() > changeBudget || stored > changeBudget {
		t.Errorf("a one-line change sent %d bytes and stored %d; the target for each is %d", sent.Load(), stored, changeBudget)
	}
}

func TestBenchSiteChange(t *testing.T) {
	c := harness.StartCluster(t, 1, withDefaults(1))
	dir, server := t.TempDir(), "http://"+c.Nodes[0].APIAddr
	index, project := filepath.Join(dir, "index.html"), ""
	var first, changed times
	for round := range changeRounds {
		project = fmt.Sprint("site", round)
		writeTextFiles(t, dir, byte(round), 2000, 100_000)
		for i, list := range []*times{&first, &changed} {
			text := strings.Repeat("a line\n", 1+100*i)
			writeBenchFile(t, index, []byte(text))
			took, _ := deployFolder(t, c, server, dir, project)
			list.add(took, true)
			answered(t, c.Nodes[0].IngressAddr, harness.Host(project), text)
		}
	}
	header(fmt.Sprintf("One line changed in a site of 200 MB and 2,000 files, median of %d, load %s", changeRounds, load()), "", "change", "first", "ratio", "target")
	row("until live", changed.p(middle), first.p(middle), ratio(changed, first, middle), "0.25x")
	atMost(t, "the time for a change", changed.p(middle), first.p(middle)/4)
	writeTextFiles(t, dir, changeRounds-1, 2000, 100_000) // the same files with new modification times, as after a checkout
	writeBenchFile(t, index, []byte("another line\n"))
	checkChangeCost(t, c, dir, project)
}

func TestBenchImageChange(t *testing.T) {
	c := harness.StartCluster(t, 1, withDefaults(1))
	dir, server := t.TempDir(), "http://"+c.Nodes[0].APIAddr
	app, err := os.ReadFile(dockertest.App(t))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "app"), app, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	writeTextFiles(t, filepath.Join(dir, "data"), 0, 200, (200_000_000-len(app))/200)
	writeBenchFile(t, filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY app /app\nCOPY data /data\nCOPY version /version\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"))
	writeBenchFile(t, filepath.Join(dir, "kontiki.yaml"), []byte("health:\n  path: /\n"))
	bare := newDirect(t, "", "")
	var ours, docker times
	for round := range changeRounds + 1 { // the first round fills the build caches
		version := fmt.Sprint("v", round)
		writeBenchFile(t, filepath.Join(dir, "version"), []byte(version))
		took, _ := deployFolder(t, c, server, dir, "app")
		ours.add(took, round > 0)

		writeBenchFile(t, filepath.Join(dir, "version"), []byte(version+" without Kontiki"))
		began := time.Now()
		id, err := exec.CommandContext(t.Context(), "docker", "build", "--quiet", dir).Output()
		if err != nil {
			t.Fatalf("docker build: %v", err)
		}
		built, image := time.Since(began), strings.TrimSpace(string(id))
		t.Cleanup(func() { dockertest.RemoveImage(t, "", strings.TrimPrefix(image, "sha256:")) })
		bare.image = image
		docker.add(built+bare.redeploy(version), round > 0)
	}
	began := time.Now()
	saved, err := bare.ImageSave(t.Context(), []string{bare.image})
	if err == nil {
		_, err = io.Copy(io.Discard, saved)
		err = errors.Join(err, saved.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	header(fmt.Sprintf("One line changed in an image of 200 MB, median of %d, load %s", changeRounds, load()), "", "kontiki", "build + run", "ratio", "target")
	row("until live", ours.p(middle), docker.p(middle), ratio(ours, docker, middle), "1.3x")
	row("docker save", time.Since(began).Round(time.Millisecond), "", "", "")
	atMost(t, "the time for a change", ours.p(middle), docker.p(middle)*13/10)
	writeBenchFile(t, filepath.Join(dir, "version"), []byte("last"))
	checkChangeCost(t, c, dir, "app")
}

// Ten times the files may take at most fifteen times the CPU time and memory, of the CLI and the node together.
func TestBenchManyFiles(t *testing.T) {
	var cpu [2]time.Duration
	var memory [2]int64
	header("First deployment of a site with files of 200 bytes, load "+load(), "files", "until live", "CPU time", "peak MB")
	for i, files := range []int{20_000, 200_000} {
		c, dir := harness.StartCluster(t, 1, harness.Options{}), t.TempDir()
		writeTextFiles(t, dir, 0, files-1, 200)
		writeBenchFile(t, filepath.Join(dir, "index.html"), []byte("home"))
		took, cli := deployFolder(t, c, "http://"+c.Nodes[0].APIAddr, dir, "docs")
		answered(t, c.Nodes[0].IngressAddr, harness.Host("docs"), "home")
		process, err := procfs.NewProc(c.Nodes[0].Cmd.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		stat, errStat := process.Stat()
		status, errStatus := process.NewStatus()
		if err := errors.Join(errStat, errStatus); err != nil {
			t.Fatal(err)
		}
		cpu[i] = time.Duration(cli.Utime.Nano()+cli.Stime.Nano()) + time.Duration(stat.CPUTime()*float64(time.Second))
		memory[i] = cli.Maxrss<<10 + int64(status.VmHWM)
		row(files, took.Round(time.Millisecond), cpu[i].Round(time.Millisecond), memory[i]/1e6)
	}
	atMost(t, "the CPU time for 200,000 files", cpu[1], 15*cpu[0])
	if memory[1] > 15*memory[0] {
		t.Errorf("200,000 files take %d bytes of memory, and 20,000 take %d", memory[1], memory[0])
	}
}
