package harness

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// Deployments lists all deployments and returns them by ID.
func Deployments(t testing.TB, c *client.Client) (map[string]fsm.Deployment, error) {
	t.Helper()
	found := map[string]fsm.Deployment{}
	for d, err := range client.All(func(l client.List) (api.Page[fsm.Deployment], error) {
		return c.Deployments(t.Context(), client.Filter{List: l})
	}) {
		if err != nil {
			return nil, err
		}
		found[d.ID] = d
	}
	return found, nil
}

// AwaitSettled waits until the cluster is idle: every node is ready, and every deployment and repair has finished.
// Every node must serve the deployment that active lists for each project, disks and engines must match the state
// exactly, and all nodes must have the same state.
func (c *Cluster) AwaitSettled(t testing.TB, active map[string]string) {
	t.Helper()
	all := c.Client(t)
	Await(t, "the cluster has settled", 60*time.Second, func() error { return c.settled(t, all, active) })
	c.AwaitEqual(t)
}

func (c *Cluster) settled(t testing.TB, all *client.Client, active map[string]string) error {
	s, err := all.Status(t.Context())
	if err != nil {
		return err
	}
	if err := SettledPeers(s, len(c.Nodes)); err != nil {
		return err
	}
	pending, err := all.Repairs(t.Context(), client.RepairFilter{State: fsm.StepPending})
	if err != nil {
		return err
	}
	for _, r := range pending.Items {
		if r.Kind != fsm.RepairDropBlob { // blob removal is delayed on purpose
			return fmt.Errorf("a repair is pending: %+v", r)
		}
	}
	ds, err := Deployments(t, all)
	if err != nil {
		return err
	}
	if err := onlyActive(ds, active); err != nil {
		return err
	}
	unreported := map[string]bool{}
	for _, n := range c.Nodes {
		maps.Copy(unreported, n.blobsAtKill)
	}
	for _, n := range c.Nodes {
		if err := n.tidy(ds, active, unreported); err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
		if err := n.engineTidy(t, c.ID, ds); err != nil {
			return fmt.Errorf("engine of node %s: %w", n.Name, err)
		}
		for project, id := range active {
			if d := ds[id]; !d.Serves(n.Name) && (!d.Spec.Exclusive() || len(d.Instances) != 1) {
				return fmt.Errorf("node %s does not serve deployment %s of %s", n.Name, id, project)
			}
		}
	}
	return nil
}

// onlyActive returns an error unless exactly the given deployments are active and all others have finished.
func onlyActive(ds map[string]fsm.Deployment, active map[string]string) error {
	for id, d := range ds {
		switch {
		case !d.Status.Terminal() && d.Status != fsm.StatusActive:
			return fmt.Errorf("deployment %s is %s in %s", id, d.Status, d.Phase)
		case d.Status == fsm.StatusActive && active[d.Project] != id:
			return fmt.Errorf("deployment %s of %s is active, should be %q", id, d.Project, active[d.Project])
		}
	}
	for project, id := range active {
		if ds[id].Status != fsm.StatusActive {
			return fmt.Errorf("deployment %s of %s is %q", id, project, ds[id].Status)
		}
	}
	return nil
}

// tidy returns an error unless the node's disk matches the deployments. It must have exactly the serving releases,
// links to the active ones, no temporary files and no unreferenced blobs other than the unreported ones.
func (n *Node) tidy(ds map[string]fsm.Deployment, active map[string]string, unreported map[string]bool) error {
	releases, blobs := map[string][]string{}, map[string]bool{}
	for id, d := range ds {
		if d.Serves(n.Name) && !d.IsImage() {
			releases[d.Project] = append(releases[d.Project], id)
		}
		blobs[d.Source.Digest] = true
		if d.Artifact != nil {
			blobs[d.Artifact.Content], blobs[d.Artifact.Manifest] = true, true
		}
	}
	maps.Copy(blobs, unreported)
	if err := n.sameReleases(releases); err != nil {
		return err
	}
	for project, id := range active {
		if d := ds[id]; d.IsImage() {
			continue
		}
		if err := n.Linked(project, id); err != nil {
			return err
		}
	}
	for _, dir := range []string{n.Data("clones"), n.Data("docker", "pulling")} {
		if err := empty(dir); err != nil {
			return err
		}
	}
	return n.sameBlobs(blobs)
}

// foreignFiles returns files in a node's directories that Kontiki does not own and must never change.
func (n *Node) foreignFiles(project string) []string {
	return []string{
		n.Data("static", project, "notes.txt"),
		n.Data("static", project, "releases", "by-hand", "index.html"),
		n.Data("static", "by_hand", "releases", "1", "index.html"),
		n.Data("www", "by_hand.html"),
		n.Data("blobs", "sha256", "notes.txt"),
	}
}

const ForeignText = "not Kontiki's"

// AddForeignFiles writes the files that CheckForeignFiles expects.
func (n *Node) AddForeignFiles(t testing.TB, project string) {
	t.Helper()
	for _, path := range n.foreignFiles(project) {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(ForeignText), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func (n *Node) CheckForeignFiles(t testing.TB, project string) {
	t.Helper()
	for _, path := range n.foreignFiles(project) {
		if b, err := os.ReadFile(path); err != nil || string(b) != ForeignText {
			t.Errorf("somebody else's file on node %s was touched: %q, %v", n.Name, b, err)
		}
	}
}

func (n *Node) sameReleases(want map[string][]string) error {
	projects, err := os.ReadDir(n.Data("static"))
	if err != nil {
		return err
	}
	for _, p := range projects {
		if p.Name() == "by_hand" {
			continue
		}
		if len(want[p.Name()]) == 0 {
			return fmt.Errorf("there is %s, and no deployment for it", n.Data("static", p.Name()))
		}
		entries, err := os.ReadDir(n.Data("static", p.Name(), "releases"))
		if err != nil {
			return err
		}
		var there []string
		for _, e := range entries {
			if e.Name() != "by-hand" {
				there = append(there, e.Name())
			}
		}
		slices.Sort(want[p.Name()])
		if !slices.Equal(there, want[p.Name()]) {
			return fmt.Errorf("releases of %s are %v, should be %v", p.Name(), there, want[p.Name()])
		}
		if err := noTemporary(n.Data("static", p.Name())); err != nil {
			return err
		}
		delete(want, p.Name())
	}
	for project, ids := range want {
		return fmt.Errorf("releases %v of %s are missing", ids, project)
	}
	return errors.Join(noTemporary(n.Data("static")), noTemporary(n.Data("www")))
}

// empty returns an error if a directory is not empty. A missing directory counts as empty.
func empty(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("left over: %s", filepath.Join(dir, entries[0].Name()))
	}
	return err
}

func noTemporary(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			return fmt.Errorf("left over: %s", filepath.Join(dir, e.Name()))
		}
	}
	return err
}

func (n *Node) Linked(project, id string) error {
	for link, want := range map[string]string{
		n.Data("static", project, "current"): "releases/" + id,
		n.Data("www", project):               "../static/" + project + "/current",
	} {
		if got, err := os.Readlink(link); err != nil || got != want {
			return fmt.Errorf("%s leads to %q, should be %q (%v)", link, got, want, err)
		}
	}
	return nil
}

// noteBlobs records a node's complete blobs if it was killed between storing an image and reporting it. If the build is
// repeated, that image and its copies on other nodes stay until each node's hourly report of orphans.
func (n *Node) noteBlobs(t testing.TB, point string) {
	t.Helper()
	if n.EngineHost == "" || !slices.Contains([]string{"agent.save.after", "agent.building.after", "agent.pulling_source.after"}, point) {
		return
	}
	paths, err := filepath.Glob(n.Data("blobs", "sha256", "??", "*"))
	if err != nil {
		t.Fatal(err)
	}
	if n.blobsAtKill == nil {
		n.blobsAtKill = map[string]bool{}
	}
	for _, path := range paths {
		n.blobsAtKill["sha256:"+filepath.Base(path)] = true
	}
}

func (n *Node) sameBlobs(known map[string]bool) error {
	return filepath.WalkDir(n.Data("blobs"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (known["sha256:"+d.Name()] || d.Name() == "chunks") { // a chunked blob, or the links to all chunks
			return fs.SkipDir
		}
		if err != nil || d.IsDir() || d.Name() == "notes.txt" {
			return err
		}
		if !known["sha256:"+d.Name()] {
			return fmt.Errorf("left over: %s", path)
		}
		return nil
	})
}

// CheckHistory fails the test unless the deployment went forward through the phases, each entered once.
func CheckHistory(t testing.TB, d fsm.Deployment) {
	t.Helper()
	entered, last := map[string]int{}, 0
	for _, e := range d.Events {
		if strings.HasPrefix(e.Message, "entered ") {
			entered[e.Message]++
		}
		if order := e.Phase.Order(); e.Phase != fsm.PhaseFailed && order < last {
			t.Errorf("deployment %s went back from phase %d to %s", d.ID, last, e.Phase)
		} else {
			last = order
		}
	}
	for message, times := range entered {
		if times != 1 {
			t.Errorf("deployment %s %s %d times", d.ID, message, times)
		}
	}
	if d.Status == fsm.StatusActive && len(entered) != 6 {
		t.Errorf("deployment %s is active and entered only %v", d.ID, entered)
	}
}
