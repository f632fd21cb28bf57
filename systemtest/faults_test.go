package systemtest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
)

// fault is a failure injected into a scenario: a node is killed at a fault point, or while another node is held at one.
type fault struct {
	executor *node  // reaches the fault point
	via      *node  // receives and builds the deployments
	arm      func() // makes the executor act at the point when it reaches it next
	inject   func() // waits until the executor is at the point, then kills
	restart  func() // starts the killed nodes again
	late     bool   // restart only when the deployment has ended
}

// during injects the fault during a deployment, restarts the killed nodes and returns the finished deployment.
func (f fault) during(t *testing.T, p *pendingDeployment) fsm.Deployment {
	t.Helper()
	f.inject()
	if !f.late {
		f.restart()
		return p.end(t)
	}
	d := p.end(t)
	f.restart()
	return d
}

// A process reads its fault point actions at startup. It runs a point's action unless the point's "fired" file exists,
// and then creates that file. Each node therefore starts with an action and a file for every point. Removing the file
// arms the point, which works while the node is running.

func (n *node) faultFile(point, kind string) string {
	return filepath.Join(n.dir, "faults", point+"."+kind)
}

// faultEnv returns the environment that makes a node run the given actions, keyed by fault point, once they are armed.
func (n *node) faultEnv(t testing.TB, actions map[string]string) []string {
	t.Helper()
	var spec []string
	for point, action := range actions {
		spec = append(spec, point+"="+action)
		n.touch(t, point, "fired")
	}
	return []string{"KONTIKI_FAULT=" + strings.Join(spec, ","), "KONTIKI_FAULT_DIR=" + filepath.Join(n.dir, "faults")}
}

func (n *node) touch(t testing.TB, point, kind string) {
	t.Helper()
	if err := os.WriteFile(n.faultFile(point, kind), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func (n *node) arm(t testing.TB, point string) {
	t.Helper()
	for _, kind := range []string{"release", "fired"} {
		if err := os.Remove(n.faultFile(point, kind)); err != nil && (kind == "fired" || !errors.Is(err, fs.ErrNotExist)) {
			t.Fatal(err)
		}
	}
}

// awaitFired waits until the node has reached an armed point.
func (n *node) awaitFired(t testing.TB, point string) { t.Helper(); n.awaitMark(t, point, "fired") }

func (n *node) awaitMark(t testing.TB, point, kind string) {
	t.Helper()
	await(t, "node "+n.name+" reaches "+point, 40*time.Second, func() error {
		_, err := os.Stat(n.faultFile(point, kind))
		return err
	})
}

// reached returns the points that the node has reached since the last call to forget.
func (n *node) reached(t testing.TB) map[string]bool {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(n.dir, "faults"))
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for _, e := range entries {
		if point, ok := strings.CutSuffix(e.Name(), ".reached"); ok {
			found[point] = true
		}
	}
	return found
}

// forget clears the record of reached points. The node must be stopped.
func (n *node) forget(t testing.TB) {
	t.Helper()
	for point := range n.reached(t) {
		if err := os.Remove(n.faultFile(point, "reached")); err != nil {
			t.Fatal(err)
		}
	}
}
