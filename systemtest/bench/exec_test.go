//go:build bench

package bench

import (
	"bytes"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

func TestBenchExec(t *testing.T) {
	c := harness.StartCluster(t, 3, withDefaults(3))
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck(), Replicas: new(fsm.Replicas(1))}), fsm.StatusActive)
	owner := c.Node(d.Instances[0].Node)
	entry := c.Others(owner, c.Leader(t))[0]
	u := c.CLIUser(t, entry, c.Token)

	// A command is ready once it has echoed its first byte.
	ready := func(cmd *exec.Cmd) time.Duration {
		r, w := io.Pipe()
		cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader([]byte{1}), w, t.Output()
		began, done := time.Now(), make(chan error, 1)
		go func() { done <- cmd.Run(); _ = w.Close() }()
		_, err := io.ReadFull(r, make([]byte, 1))
		took := time.Since(began)
		if failed := <-done; err != nil || failed != nil {
			t.Fatalf("%q: %v, %v", cmd.Args, err, failed)
		}
		return took
	}
	var ours, docker []time.Duration
	for range 21 {
		ours = append(ours, ready(u.Command(t, "exec", "shop", "-i", "--", "/app", "pipe")))
		docker = append(docker, ready(exec.Command("docker", "exec", "-i", d.Instances[0].Container, "/app", "pipe")))
	}
	slices.Sort(ours)
	slices.Sort(docker)
	header("exec through another node until the first output, median of 21, load "+load(), "kontiki", "docker exec", "difference")
	row(ours[10].Round(time.Millisecond), docker[10].Round(time.Millisecond), (ours[10] - docker[10]).Round(time.Millisecond))
	atMost(t, "the time that exec needs beyond docker exec", ours[10]-docker[10], 100*time.Millisecond)

	const size, flatMB = 1 << 30, 32
	sent, received := sha256.New(), sha256.New()
	p := &harness.CLIProcess{Cmd: u.Command(t, "exec", "shop", "-i", "--", "/app", "pipe")}
	p.Stdin, p.Stdout, p.Stderr = io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), size), sent), received, &p.ErrOut
	nodes := []*harness.Node{entry, owner}
	before := []int{resident(t, entry), resident(t, owner)}
	peak, began := slices.Clone(before), time.Now()
	p.Begin(t)
	for running := true; running; {
		select {
		case <-p.Done:
			running = false
		case <-time.After(50 * time.Millisecond):
		}
		for i, n := range nodes {
			peak[i] = max(peak[i], resident(t, n))
		}
	}
	took := time.Since(began)
	if p.Exits(t, 0, ""); !bytes.Equal(sent.Sum(nil), received.Sum(nil)) {
		t.Error("the output differs from the input")
	}
	header("1 GiB through exec and back; growth of resident memory", "MB/s", "relaying MB", "container's MB")
	row(int(size/took.Seconds()/1e6), peak[0]-before[0], peak[1]-before[1])
	for i, n := range nodes {
		if peak[i]-before[i] > flatMB {
			t.Errorf("the memory of %s grew by %d MB", n.Name, peak[i]-before[i])
		}
	}
}
