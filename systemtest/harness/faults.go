package harness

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

// Fault is a failure injected into a scenario: a node is killed at a fault point, or while another node is held at one.
type Fault struct {
	Executor *Node  // reaches the fault point
	Via      *Node  // receives and builds the deployments
	Arm      func() // makes the executor act at the point when it reaches it next
	Inject   func() // waits until the executor is at the point, then kills
	Restart  func() // starts the killed nodes again
	Late     bool   // restart only when the deployment has ended
}

// During injects the fault during a deployment, restarts the killed nodes and returns the finished deployment.
func (f Fault) During(t *testing.T, p *PendingDeployment) fsm.Deployment {
	t.Helper()
	f.Inject()
	if !f.Late {
		f.Restart()
		return p.End(t)
	}
	d := p.End(t)
	f.Restart()
	return d
}

// A process reads its fault point actions at startup. It runs a point's action unless the point's "fired" file exists,
// and then creates that file. Each node therefore starts with an action and a file for every point. Removing the file
// arms the point, which works while the node is running.

func (n *Node) FaultFile(point, kind string) string {
	return filepath.Join(n.Dir, "faults", point+"."+kind)
}

// FaultEnv returns the environment that makes a node run the given actions, keyed by fault point, once they are armed.
func (n *Node) FaultEnv(t testing.TB, actions map[string]string) []string {
	t.Helper()
	var spec []string
	for point, action := range actions {
		spec = append(spec, point+"="+action)
		n.Touch(t, point, "fired")
	}
	return []string{"KONTIKI_FAULT=" + strings.Join(spec, ","), "KONTIKI_FAULT_DIR=" + filepath.Join(n.Dir, "faults")}
}

func (n *Node) Touch(t testing.TB, point, kind string) {
	t.Helper()
	if err := os.WriteFile(n.FaultFile(point, kind), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func (n *Node) Arm(t testing.TB, point string) {
	t.Helper()
	for _, kind := range []string{"release", "fired"} {
		if err := os.Remove(n.FaultFile(point, kind)); err != nil && (kind == "fired" || !errors.Is(err, fs.ErrNotExist)) {
			t.Fatal(err)
		}
	}
}

// AwaitFired waits until the node has reached an armed point.
func (n *Node) AwaitFired(t testing.TB, point string) { t.Helper(); n.AwaitMark(t, point, "fired") }

func (n *Node) AwaitMark(t testing.TB, point, kind string) {
	t.Helper()
	Await(t, "node "+n.Name+" reaches "+point, 40*time.Second, func() error {
		_, err := os.Stat(n.FaultFile(point, kind))
		return err
	})
}

// Reached returns the points that the node has reached since the last call to forget.
func (n *Node) Reached(t testing.TB) map[string]bool {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(n.Dir, "faults"))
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

// Forget clears the record of reached points. The node must be stopped.
func (n *Node) Forget(t testing.TB) {
	t.Helper()
	for point := range n.Reached(t) {
		if err := os.Remove(n.FaultFile(point, "reached")); err != nil {
			t.Fatal(err)
		}
	}
}
