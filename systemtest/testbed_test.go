package systemtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/fsm"
)

const mainProject = "site"

// testbed is a cluster on which scenarios run in sequence, while users continuously request its projects.
type testbed struct {
	*cluster
	*workload // the workload that scenarios currently deploy to
	workloads []*workload
	active    map[string]string // by project, the deployment that must be active
	large     int               // size in bytes of the sites' large page
	versions  int               // number created so far
}

// workload is a project, its users and the way to deploy it.
type workload struct {
	project string
	users   *prober
	watcher *watcher
	status  *statusWatcher
	version string // the active version
	deploy  deployer
}

// slowDown lowers the request rate of a workload that scenarios no longer deploy to. At their full rates, the six
// workloads of a long run would saturate two cores.
func (w *workload) slowDown() {
	for _, tick := range w.users.tickers {
		tick.Reset(100 * time.Millisecond)
	}
	for _, tick := range w.watcher.tickers {
		tick.Reset(250 * time.Millisecond)
	}
}

// deployer requests a deployment whose pages contain the version, with the overrides in change.
type deployer func(t *testing.T, b *testbed, through *node, version string, change change) *pendingDeployment

// newTestbed starts three nodes, adds foreign files to them, and deploys a first site.
func newTestbed(t *testing.T, o options) *testbed {
	t.Helper()
	b := &testbed{cluster: startCluster(t, 3, o), active: map[string]string{}, large: o.large}
	for i, n := range b.nodes {
		n.addForeignFiles(t, mainProject)
		if o.engines != nil {
			n.engineHost = o.engines[i]
			n.addForeignObjects(t, b.id)
		}
	}
	b.addWorkload(t, mainProject, uploadSite)
	return b
}

// addWorkload deploys a new project and starts its users. Scenarios deploy to it from now on.
func (b *testbed) addWorkload(t *testing.T, project string, deploy deployer) {
	t.Helper()
	if b.workload != nil && fullRun() {
		b.slowDown()
	}
	b.workload = &workload{project: project, deploy: deploy}
	b.workloads = append(b.workloads, b.workload)
	b.users = probe(t, b.cluster, project, 2, 15*time.Millisecond)
	b.version = b.next()
	d := deploy(t, b, b.nodes[0], b.version, change{}).end(t)
	b.expect(t, d, fsm.StatusActive)
	b.awaitSettled(t, b.active)
	b.users.allow(b.version)
	b.watcher = watch(t, b.cluster, project, d.ModifyIndex)
	b.status = watchStatus(t, b.cluster, project)
}

func (b *testbed) next() string {
	b.versions++
	return fmt.Sprintf("version-%d", b.versions)
}

// pendingDeployment is a deployment that was requested and may not be accepted yet.
type pendingDeployment struct {
	b      *testbed
	done   chan struct{}
	result fsm.Deployment
	err    error
}

// request starts a deployment through a node, falling back to the others, and does not wait for the response.
func (b *testbed) request(t *testing.T, through *node, send func(ctx context.Context, c *client.Client) (fsm.Deployment, error)) *pendingDeployment {
	t.Helper()
	p := &pendingDeployment{b: b, done: make(chan struct{})}
	c := b.clientWith(t, client.Config{Patience: slack * 60 * time.Second}, append([]*node{through}, b.others(through)...)...)
	ctx, cancel := context.WithTimeout(t.Context(), slack*60*time.Second)
	go func() {
		defer close(p.done)
		defer cancel()
		p.result, p.err = send(ctx, c)
	}()
	t.Cleanup(func() { cancel(); <-p.done })
	return p
}

// end waits up to a minute for the deployment to finish.
func (p *pendingDeployment) end(t *testing.T) fsm.Deployment {
	t.Helper()
	<-p.done
	if p.err != nil {
		t.Fatalf("deploy: %v", p.err)
	}
	c := p.b.client(t)
	c.Observe(p.result.ModifyIndex) // makes a lagging node wait until it has applied the deployment
	d := follow(t, c, p.result.ID, 60*time.Second)
	checkHistory(t, d)
	return d
}

// expect fails the test unless the deployment has that status. check expects an active one to stay active.
func (b *testbed) expect(t *testing.T, d fsm.Deployment, status fsm.Status) {
	t.Helper()
	if d.Status != status {
		t.Fatalf("deployment %s of %s is %s, should be %s; failure %+v", d.ID, d.Project, d.Status, status, d.Failure)
	}
	if status == fsm.StatusActive {
		b.active[d.Project] = d.ID
	}
}

// check fails the test unless the cluster has settled, every node serves the active version and no user had a request fail.
func (b *testbed) check(t *testing.T) {
	t.Helper()
	b.awaitSettled(t, b.active)
	for _, x := range b.workloads {
		x.users.allow(x.version)
	}
	for _, n := range b.nodes {
		n.checkForeignFiles(t, mainProject)
		if status, body, err := fetch(noKeepAlive, n, host(b.project)); err != nil || status != 200 || body != b.version {
			t.Errorf("node %s answers %d %q, %v; should be %q", n.name, status, body, err, b.version)
		}
	}
	for _, x := range b.workloads {
		x.watcher.check(t)
		x.users.check(t)
		x.status.check(t)
	}
}

func (b *testbed) setSetting(t *testing.T, name string, value any) {
	t.Helper()
	if _, err := b.client(t).UpdateSettings(t.Context(), map[string]any{name: value}); err != nil {
		t.Fatalf("set %s: %v", name, err)
	}
}
