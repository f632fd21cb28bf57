package harness

import (
	"fmt"
	"testing"
	"time"

	"kontiki/fsm"
)

const MainProject = "site"

// Testbed is a cluster on which scenarios run in sequence, while users continuously request its projects.
type Testbed struct {
	*Cluster
	*Workload // the workload that scenarios currently deploy to
	workloads []*Workload
	Active    map[string]string // by project, the deployment that must be active
	large     int               // size in bytes of the sites' large page
	Versions  int               // number created so far
}

// Workload is a project, its users and the way to deploy it.
type Workload struct {
	Project string
	Users   *Prober
	watcher *watcher
	status  *StatusWatcher
	Version string // the active version
	Deploy  Deployer
}

// slowDown lowers the request rate of a workload that scenarios no longer deploy to. At their full rates, the six
// workloads of a long run would saturate two cores.
func (w *Workload) slowDown() {
	for _, tick := range w.Users.tickers {
		tick.Reset(100 * time.Millisecond)
	}
	for _, tick := range w.watcher.tickers {
		tick.Reset(250 * time.Millisecond)
	}
}

// Deployer requests a deployment whose pages contain the version, with the overrides in change.
type Deployer func(t *testing.T, b *Testbed, through *Node, version string, change Change) *PendingDeployment

// NewTestbed starts three nodes, adds foreign files to them, and deploys a first site.
func NewTestbed(t *testing.T, o Options) *Testbed {
	t.Helper()
	b := &Testbed{Cluster: StartCluster(t, 3, o), Active: map[string]string{}, large: o.LargePage}
	for i, n := range b.Nodes {
		n.AddForeignFiles(t, MainProject)
		if o.Engines != nil {
			n.EngineHost = o.Engines[i]
			n.addForeignObjects(t, b.ID)
		}
	}
	b.AddWorkload(t, MainProject, uploadSite)
	return b
}

// AddWorkload deploys a new project and starts its users. Scenarios deploy to it from now on.
func (b *Testbed) AddWorkload(t *testing.T, project string, deploy Deployer) {
	t.Helper()
	if b.Workload != nil && FullRun() {
		b.slowDown()
	}
	b.Workload = &Workload{Project: project, Deploy: deploy}
	b.workloads = append(b.workloads, b.Workload)
	b.Users = Probe(t, b.Cluster, project, 2, 15*time.Millisecond)
	b.Version = b.Next()
	d := deploy(t, b, b.Nodes[0], b.Version, Change{}).End(t)
	b.Expect(t, d, fsm.StatusActive)
	b.AwaitSettled(t, b.Active)
	b.Users.Allow(b.Version)
	b.watcher = watch(t, b.Cluster, project, d.ModifyIndex)
	b.status = WatchStatus(t, b.Cluster, project)
}

func (b *Testbed) Next() string {
	b.Versions++
	return fmt.Sprintf("version-%d", b.Versions)
}

// Expect fails the test unless the deployment has that status. Check expects an active one to stay active.
func (b *Testbed) Expect(t *testing.T, d fsm.Deployment, status fsm.Status) {
	t.Helper()
	if d.Status != status {
		t.Fatalf("deployment %s of %s is %s, should be %s; failure %+v", d.ID, d.Project, d.Status, status, d.Failure)
	}
	if status == fsm.StatusActive {
		b.Active[d.Project] = d.ID
	}
}

// Check fails the test unless the cluster has settled, every node serves the active version and no user had a request fail.
func (b *Testbed) Check(t *testing.T) {
	t.Helper()
	b.AwaitSettled(t, b.Active)
	for _, x := range b.workloads {
		x.Users.Allow(x.Version)
	}
	for _, n := range b.Nodes {
		n.CheckForeignFiles(t, MainProject)
		if status, body, err := Fetch(NoKeepAlive, n, Host(b.Project)); err != nil || status != 200 || body != b.Version {
			t.Errorf("node %s answers %d %q, %v; should be %q", n.Name, status, body, err, b.Version)
		}
	}
	for _, x := range b.workloads {
		x.watcher.check(t)
		x.Users.Check(t)
		x.status.Check(t)
	}
}

func (b *Testbed) SetSetting(t *testing.T, name string, value any) {
	t.Helper()
	if _, err := b.Client(t).UpdateSettings(t.Context(), map[string]any{name: value}); err != nil {
		t.Fatalf("set %s: %v", name, err)
	}
}
