package harness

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

// Ledger is a project that runs the Compose application in testdata/ledger.
type Ledger struct {
	*LinkedCluster
	Project    string
	Variables  map[string]string
	Extra      string // appended to the compose file
	Versions   int    // number of versions created so far
	Version    string // the live version
	Migrations string // what the migrations must have written
	Users      *Prober
}

func NewLedger(c *LinkedCluster, project string, db *Node) *Ledger {
	return &Ledger{LinkedCluster: c, Project: project, Variables: map[string]string{"IMAGE": c.App, "DB_NODE": db.Name, "DB_VERSION": "1"}}
}

// Files returns the application's files at a version.
func (l *Ledger) Files(t *testing.T, version string) map[string][]byte {
	t.Helper()
	compose, err := os.ReadFile("../testdata/ledger/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{"compose.yaml": append(compose, l.Extra...), "version.txt": []byte(version)}
}

// Start requests the deployment of a new version through a node. migration replaces the migration's command unless it is "".
func (l *Ledger) Start(t *testing.T, through *Node, migration string) (*PendingDeployment, string) {
	t.Helper()
	l.Versions++
	version, env := fmt.Sprint("v", l.Versions), maps.Clone(l.Variables)
	env["VERSION"] = version
	files := l.Files(t, version)
	if migration != "" {
		files["compose.yaml"] = bytes.Replace(files["compose.yaml"], []byte("append /data/migrations"), []byte(migration), 1)
	}
	archive := dockertest.Tree(t, files)
	return l.Request(t, through, func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.DeployUpload(ctx, client.Upload{Project: l.Project, Archive: bytes.NewReader(archive), Deploy: api.Deploy{Create: true, Spec: api.Spec{Env: env}}})
	}), version
}

// NoFault is a fault that does nothing, for a deployment through the node.
func NoFault(through *Node) Fault {
	return Fault{Via: through, Arm: func() {}, Inject: func() {}, Restart: func() {}}
}

func WantStatus(t *testing.T, d fsm.Deployment, status fsm.Status) {
	t.Helper()
	if d.Status != status {
		t.Fatalf("#%d of %s is %s, want %s; failure %+v", d.Number, d.Project, d.Status, status, d.Failure)
	}
}

// Release deploys a new version with a migration.
func (l *Ledger) Release(t *testing.T, f Fault) {
	t.Helper()
	if l.Users != nil {
		l.Users.AlsoAllow(fmt.Sprint("v", l.Versions+1))
	}
	f.Arm()
	p, version := l.Start(t, f.Via, "")
	WantStatus(t, f.During(t, p), fsm.StatusActive)
	l.Version, l.Migrations = version, l.Migrations+version+"\n"
}

// Live returns the live deployment. It omits the instances on a dead node, which stay listed until that node is removed.
func (l *Ledger) Live(t *testing.T) (fsm.Deployment, error) {
	all := l.Client(t)
	p, err := all.Project(t.Context(), l.Project)
	if err != nil {
		return fsm.Deployment{}, err
	}
	d, err := all.Deployment(t.Context(), p.Active)
	for i, s := range d.Services {
		d.Services[i].Instances = slices.DeleteFunc(s.Instances, func(i fsm.Instance) bool { return l.Node(i.Node) == nil })
	}
	return d, err
}

// Instance returns the node of a service with one replica, and a value that changes when its container restarts.
func (l *Ledger) Instance(t *testing.T, service string) (*Node, string) {
	t.Helper()
	d, err := l.Live(t)
	i := slices.IndexFunc(d.Services, func(s fsm.ServiceStatus) bool { return s.Name == service })
	if err != nil || i < 0 || len(d.Services[i].Instances) != 1 {
		t.Fatalf("the services are %+v: %v", d.Services, err)
	}
	n := l.Node(d.Services[i].Instances[0].Node)
	at := slices.Index(l.Nodes, n)
	return n, dockertest.NamespaceOf(t, l.Engines[at], l.Container(t, at, "kontiki.deployment="+d.Services[i].Deployment).ID).Path
}

// converged returns an error unless every replica is healthy, and the engines have exactly the
// project's live containers and mounted files.
func (l *Ledger) converged(t *testing.T) error {
	d, err := l.Live(t)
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
	for i, n := range l.Nodes {
		var got []string
		for _, c := range l.Owned(t, i, "kontiki.managed=true") {
			if project := c.Labels["kontiki.project"]; project == l.Project || project == "" {
				got = append(got, c.Labels["kontiki.role"]+" "+c.State+" "+c.Labels["kontiki.deployment"])
			}
		}
		expected := append(want[n.Name], "guard running ", "holder running ", "router running ")
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(expected))) {
			return fmt.Errorf("%s has the containers %q, want %q", n.Name, got, expected)
		}
		volumes := slices.DeleteFunc(dockertest.ListAll(t, l.Engines[i]).Volumes, func(name string) bool {
			return !strings.Contains(name, "-files-") || !strings.Contains(name, l.Project) || !strings.Contains(name, "-"+n.Name+"-")
		})
		if len(volumes) != files[n.Name] {
			return fmt.Errorf("%s has the file volumes %v, want %d", n.Name, volumes, files[n.Name])
		}
	}
	return nil
}

// Check fails the test unless the project converges, every node serves the live version with its mounted file,
// each migration has run exactly once, and no request has failed.
func (l *Ledger) Check(t *testing.T) {
	t.Helper()
	Await(t, "the services of "+l.Project+" converge", time.Minute, func() error {
		err := l.converged(t)
		if err != nil {
			time.Sleep(200 * time.Millisecond) // listing containers is expensive
		}
		return err
	})
	l.AwaitServing(t, Host(l.Project), "/", l.Version)
	l.AwaitServing(t, Host(l.Project), "/read?path=/version.txt", l.Version)
	l.AwaitServing(t, Host(l.Project), "/fetch?from=worker:8080&path=/", "worker")
	l.AwaitServing(t, Host(l.Project), "/fetch?from=db:8080&path=/", l.Variables["DB_VERSION"])
	l.AwaitServing(t, Host(l.Project), "/fetch?from=db:8080&path="+url.QueryEscape("/read?path=/data/migrations"), l.Migrations)
	if l.Users != nil {
		l.Users.Allow(l.Version)
		l.Users.Check(t)
	}
}
