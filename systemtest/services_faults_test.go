//go:build faults

package systemtest

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// ledger is a project that runs the Compose application in testdata/ledger.
type ledger struct {
	*linked
	project    string
	variables  map[string]string
	extra      string // appended to the compose file
	versions   int    // number of versions created so far
	version    string // the live version
	migrations string // what the migrations must have written
	users      *prober
}

func newLedger(c *linked, project string, db *node) *ledger {
	return &ledger{linked: c, project: project, variables: map[string]string{"IMAGE": c.app, "DB_NODE": db.name, "DB_VERSION": "1"}}
}

// startHosts starts three nodes that each have their own host and engine.
func startHosts(t *testing.T, o options) (*linked, []*dockertest.Daemon) {
	t.Helper()
	var daemons []*dockertest.Daemon
	for range 3 {
		h := dockertest.NewHost(t)
		d := h.StartEngine(t, "")
		daemons, o.hosts, o.engines = append(daemons, d), append(o.hosts, h), append(o.engines, d.Host)
	}
	return &linked{cluster: startCluster(t, 3, o), hosts: o.hosts, engines: o.engines, app: appImage(t, "none", o.engines...)}, daemons
}

// files returns the application's files at a version.
func (l *ledger) files(t *testing.T, version string) map[string][]byte {
	t.Helper()
	compose, err := os.ReadFile("testdata/ledger/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{"compose.yaml": append(compose, l.extra...), "version.txt": []byte(version)}
}

// start requests the deployment of a new version through a node. migration replaces the migration's command unless it is "".
func (l *ledger) start(t *testing.T, through *node, migration string) (*pendingDeployment, string) {
	t.Helper()
	l.versions++
	version, env := fmt.Sprint("v", l.versions), maps.Clone(l.variables)
	env["VERSION"] = version
	files := l.files(t, version)
	if migration != "" {
		files["compose.yaml"] = bytes.Replace(files["compose.yaml"], []byte("append /data/migrations"), []byte(migration), 1)
	}
	archive := dockertest.Tree(t, files)
	return (&testbed{cluster: l.cluster}).request(t, through, func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.DeployUpload(ctx, client.Upload{Project: l.project, Archive: bytes.NewReader(archive), Deploy: api.Deploy{Create: true, Spec: api.Spec{Env: env}}})
	}), version
}

// noFault is a fault that does nothing, for a deployment through the node.
func noFault(through *node) fault {
	return fault{via: through, arm: func() {}, inject: func() {}, restart: func() {}}
}

func wantStatus(t *testing.T, d fsm.Deployment, status fsm.Status) {
	t.Helper()
	if d.Status != status {
		t.Fatalf("#%d of %s is %s, want %s; failure %+v", d.Number, d.Project, d.Status, status, d.Failure)
	}
}

// release deploys a new version with a migration.
func (l *ledger) release(t *testing.T, f fault) {
	t.Helper()
	if l.users != nil {
		l.users.also(fmt.Sprint("v", l.versions+1))
	}
	f.arm()
	p, version := l.start(t, f.via, "")
	wantStatus(t, f.during(t, p), fsm.StatusActive)
	l.version, l.migrations = version, l.migrations+version+"\n"
}

// rollBack deploys a new version, and rolls it back.
func (l *ledger) rollBack(t *testing.T, f fault) {
	t.Helper()
	before := l.version
	l.release(t, noFault(f.via))
	f.arm()
	wantStatus(t, f.during(t, (&testbed{cluster: l.cluster}).request(t, f.via, func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.Rollback(ctx, l.project, "")
	})), fsm.StatusActive)
	l.version = before
}

// live returns the live deployment. It omits the instances on a dead node, which stay listed until that node is removed.
func (l *ledger) live(t *testing.T) (fsm.Deployment, error) {
	all := l.client(t)
	p, err := all.Project(t.Context(), l.project)
	if err != nil {
		return fsm.Deployment{}, err
	}
	d, err := all.Deployment(t.Context(), p.Active)
	for i, s := range d.Services {
		d.Services[i].Instances = slices.DeleteFunc(s.Instances, func(i fsm.Instance) bool { return l.node(i.Node) == nil })
	}
	return d, err
}

// instance returns the node of a service with one replica, and a value that changes when its container restarts.
func (l *ledger) instance(t *testing.T, service string) (*node, string) {
	t.Helper()
	d, err := l.live(t)
	i := slices.IndexFunc(d.Services, func(s fsm.ServiceStatus) bool { return s.Name == service })
	if err != nil || i < 0 || len(d.Services[i].Instances) != 1 {
		t.Fatalf("the services are %+v: %v", d.Services, err)
	}
	n := l.node(d.Services[i].Instances[0].Node)
	at := slices.Index(l.nodes, n)
	return n, dockertest.NamespaceOf(t, l.engines[at], l.container(t, at, "kontiki.deployment="+d.Services[i].Deployment).ID).Path
}

// converged returns an error unless every replica is healthy, and the engines have exactly the
// project's live containers and mounted files.
func (l *ledger) converged(t *testing.T) error {
	d, err := l.live(t)
	if err != nil {
		return err
	}
	want, files := map[string][]string{}, map[string]int{}
	for _, s := range d.Services {
		if s.OneShot {
			continue
		}
		if len(s.Instances) != 1 || s.Instances[0].Status != fsm.HealthHealthy {
			return fmt.Errorf("service %s has the instances %+v", s.Name, s.Instances)
		}
		at := s.Instances[0].Node
		if want[at] = append(want[at], "app running "+s.Deployment); s.Name == "web" {
			files[at]++
		}
	}
	for i, n := range l.nodes {
		var got []string
		for _, c := range l.owned(t, i, "kontiki.managed=true") {
			if project := c.Labels["kontiki.project"]; project == l.project || project == "" {
				got = append(got, c.Labels["kontiki.role"]+" "+c.State+" "+c.Labels["kontiki.deployment"])
			}
		}
		expected := append(want[n.name], "guard running ", "holder running ", "router running ")
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(expected))) {
			return fmt.Errorf("%s has the containers %q, want %q", n.name, got, expected)
		}
		volumes := slices.DeleteFunc(dockertest.ListAll(t, l.engines[i]).Volumes, func(name string) bool {
			return !strings.Contains(name, "-files-") || !strings.Contains(name, l.project) || !strings.Contains(name, "-"+n.name+"-")
		})
		if len(volumes) != files[n.name] {
			return fmt.Errorf("%s has the file volumes %v, want %d", n.name, volumes, files[n.name])
		}
	}
	return nil
}

// check fails the test unless the project converges, every node serves the live version with its mounted file,
// each migration has run exactly once, and no request has failed.
func (l *ledger) check(t *testing.T) {
	t.Helper()
	await(t, "the services of "+l.project+" converge", time.Minute, func() error {
		err := l.converged(t)
		if err != nil {
			time.Sleep(200 * time.Millisecond) // listing containers is expensive
		}
		return err
	})
	l.serves(t, host(l.project), "/", l.version)
	l.serves(t, host(l.project), "/read?path=/version.txt", l.version)
	l.serves(t, host(l.project), "/fetch?from=worker:8080&path=/", "worker")
	l.serves(t, host(l.project), "/fetch?from=db:8080&path=/", l.variables["DB_VERSION"])
	l.serves(t, host(l.project), "/fetch?from=db:8080&path="+url.QueryEscape("/read?path=/data/migrations"), l.migrations)
	if l.users != nil {
		l.users.allow(l.version)
		l.users.check(t)
	}
}

// A host loses power and never returns. The replicas that it ran are rescheduled and keep their names, and the project can
// be redeployed and rolled back before and after the node is removed. A database whose volume was on that host is not
// started without its data.
func TestComposeApplicationSurvivesADeadNode(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	c, daemons := startHosts(t, options{settings: map[string]any{"node_away": "3s", "node_lost": "6s"}})
	first := c.nodes[0]
	shop := newLedger(c, "shop", first)
	shop.release(t, noFault(first))
	dead, _ := shop.instance(t, "worker")
	stranded := newLedger(c, "stranded", dead)
	stranded.release(t, noFault(first))
	shop.check(t)
	stranded.check(t)
	_, db := shop.instance(t, "db")
	shop.users = probe(t, &cluster{nodes: c.others(dead)}, shop.project, 2, 50*time.Millisecond)
	shop.users.asks(1)
	shop.users.allow(shop.version)
	shop.users.check(t)

	at := slices.Index(c.nodes, dead)
	c.hosts[at].IP(t, "link set eth0 down")
	dead.kill(t)
	daemons[at].Kill()
	defer daemons[at].Restart(t) // for the cleanup
	c.nodes, c.engines = c.others(dead), slices.Delete(slices.Clone(c.engines), at, at+1)
	c.awaitAlert(t, "node_lost", dead.name)
	shop.check(t)
	shop.rollBack(t, noFault(first))
	shop.check(t)

	staysDown := func() {
		t.Helper()
		await(t, "the project without its database is unhealthy", time.Minute, func() error {
			p, err := c.client(t).Project(t.Context(), stranded.project)
			if err == nil && p.Health.Status.Serving() {
				err = fmt.Errorf("it is %+v", p.Health)
			}
			return err
		})
		stranded.variables["DB_NODE"] = first.name
		p, _ := stranded.start(t, first, "")
		d := p.end(t)
		wantStatus(t, d, fsm.StatusFailed)
		t.Logf("redeploying it fails with: %s; %s", d.Failure.Message, d.Failure.Hint)
		wantText(t, d.Failure.Message, dead.name)
		for _, engine := range c.engines {
			if volumes := dockertest.ListAll(t, engine).Volumes; slices.ContainsFunc(volumes, func(name string) bool { return strings.Contains(name, "stranded_data") }) {
				t.Errorf("an empty volume replaced the lost one: %v", volumes)
			}
		}
	}
	staysDown()
	if err := c.client(t).RemovePeer(t.Context(), dead.name); err != nil {
		t.Fatalf("remove the dead node: %v", err)
	}
	staysDown()
	shop.release(t, noFault(first))
	shop.check(t)
	if _, now := shop.instance(t, "db"); now != db {
		t.Error("the database was restarted")
	}
	c.awaitEqual(t)
}
