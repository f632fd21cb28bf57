package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/dockertest"
)

// ReplicatedProject is the project of a ReplicatedCluster. Its services are web (testdata/commits, on every node) and db.
const ReplicatedProject = "bank"

// ReplicatedCluster runs PostgreSQL behind a web application, on nodes that each have their own host and engine. The test must
// be InNamespace.
type ReplicatedCluster struct {
	*Cluster
	Hosts          []*dockertest.Namespace // by node
	Daemons        []*dockertest.Daemon
	image, program string
}

// ReplicatedOptions configures StartReplicated.
type ReplicatedOptions struct {
	Nodes    int    // 0 for 3
	Image    string // a name for ImportImage; "" for postgres
	Settings map[string]any
	Env      func(n *Node) []string
}

// StartReplicated starts the cluster, without a project. If the test fails, it prints the database's status and output.
func StartReplicated(t *testing.T, r ReplicatedOptions) *ReplicatedCluster {
	t.Helper()
	if r.Image == "" {
		r.Image = "postgres"
	}
	program := filepath.Join(t.TempDir(), "commits")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, "../testdata/commits")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the web application: %v\n%s", err, out)
	}
	o := Options{Unprivileged: true, Settings: r.Settings, Env: r.Env}
	c := &ReplicatedCluster{image: "kontiki-systemtest/" + r.Image, program: program}
	c.addHosts(t, &o, max(r.Nodes, 3))
	c.use(t, StartCluster(t, len(o.Hosts), o))
	return c
}

// addHosts starts hosts whose engines have the images.
func (c *ReplicatedCluster) addHosts(t *testing.T, o *Options, count int) {
	t.Helper()
	c.Daemons = o.addHosts(t, count)
	c.Hosts = o.Hosts
	for _, engine := range o.Engines {
		ImportImage(t, engine, path.Base(c.image))
		dockertest.Load(t, engine, dockertest.Image{Tag: "kontiki-systemtest/commits:latest", Program: c.program})
	}
}

func (c *ReplicatedCluster) use(t *testing.T, cluster *Cluster) {
	c.Cluster = cluster
	t.Cleanup(func() {
		if t.Failed() && c.Cluster == cluster {
			c.Describe(t)
		}
	})
}

// BackUp is Cluster.BackUp for nodes whose user cannot write the test's files.
func (c *ReplicatedCluster) BackUp(t *testing.T) []string {
	t.Helper()
	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	recipient := (&Node{Dir: t.TempDir()}).Run(t, "backup", "key", key)
	c.AsDeveloper(t, "backup", file, "--volumes", "--recipient", strings.TrimSpace(string(recipient)))
	return []string{file, "--identity-file", key}
}

// RestoreElsewhere powers off all machines, and restores a backup on three new ones. backup is the result of BackUp.
func (c *ReplicatedCluster) RestoreElsewhere(t *testing.T, backup []string) {
	t.Helper()
	for _, n := range c.Nodes {
		c.PowerOff(t, n)
	}
	for _, d := range c.Daemons {
		t.Cleanup(func() { d.Restart(t) }) // the former cluster's cleanup empties its engines
	}
	var o Options
	c.addHosts(t, &o, 3)
	c.use(t, c.restoredOn(t, o, backup[0], backup[2], make([][]string, 3)))
}

// ReplicatedApp holds the variable parts of the project's compose file.
type ReplicatedApp struct {
	Version string           // the web application's
	Mode    fsm.PostgresMode // "" for an ordinary container
	DBEnv   string           // further variables of the service db, as in "A: b, C: d"
	DB      string           // further keys of the service db, one per line, without indentation
	Web     string           // one further key of the service web
}

// Deploy starts a deployment of the project.
func (c *ReplicatedCluster) Deploy(t *testing.T, app ReplicatedApp) fsm.Deployment {
	t.Helper()
	if app.Mode != "" {
		app.DB += "\nx-kontiki: {postgres: " + string(app.Mode) + "}"
	}
	file := fmt.Sprintf(`services:
  web:
    image: kontiki-systemtest/commits
    environment:
      VERSION: %q
      DATABASE_URL: postgres://postgres:correct-horse@db/postgres?pool_max_conns=4&connect_timeout=2
    ports: ["80:8080"]
    deploy: {mode: global}
    stop_grace_period: 1s
    depends_on:
      db: {condition: service_healthy}
    %s
  db:
    image: %s
    environment: {POSTGRES_PASSWORD: correct-horse, %s}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: [CMD-SHELL, pg_isready -U postgres], interval: 10s}
    %s
volumes:
  data:
`, app.Version, app.Web, c.image, app.DBEnv, strings.ReplaceAll(app.DB, "\n", "\n    "))
	return c.DeployUpload(t, ReplicatedProject, dockertest.Tree(t, map[string][]byte{"compose.yaml": []byte(file)}), api.Deploy{})
}

// AwaitLive waits until a deployment is live.
func (c *ReplicatedCluster) AwaitLive(t *testing.T, d fsm.Deployment) fsm.Deployment {
	t.Helper()
	if d = Follow(t, c.Client(t), d.ID, 4*time.Minute); d.Status != fsm.StatusActive {
		t.Fatalf("deployment #%d is %s: %+v", d.Number, d.Status, d.Failure)
	}
	return d
}

// AwaitReplication waits until the database's status passes a check, and returns it.
func (c *ReplicatedCluster) AwaitReplication(t *testing.T, what string, check func(api.Replication) bool) (r api.Replication) {
	t.Helper()
	all := c.Client(t)
	Await(t, what, 2*time.Minute, func() (err error) {
		if r, err = all.Replication(t.Context(), ReplicatedProject, "db"); err == nil && !check(r) {
			err = errors.Join(fmt.Errorf("the status is %+v", r), backoff.For(t.Context(), 200*time.Millisecond)) // each request involves all nodes
		}
		return err
	})
	return r
}

// AwaitProtected waits until all three members are healthy, and returns the primary's node.
func (c *ReplicatedCluster) AwaitProtected(t *testing.T) *Node {
	t.Helper()
	return c.Node(c.AwaitReplication(t, "three healthy members", func(r api.Replication) bool { return r.Protected && r.Health.Status == fsm.HealthHealthy }).Primary)
}

// AwaitCaughtUp waits until the standby on a node can take over in a switchover.
func (c *ReplicatedCluster) AwaitCaughtUp(t *testing.T, n *Node) {
	t.Helper()
	c.AwaitReplication(t, "the standby on "+n.Name+" has caught up", func(r api.Replication) bool {
		return slices.ContainsFunc(r.Members, func(m api.ReplicationMember) bool { return m.Node == n.Name && m.Lag != nil && *m.Lag < 1<<20 })
	})
}

// Engine returns the address of a node's engine.
func (c *ReplicatedCluster) Engine(n *Node) string { return c.Daemons[slices.Index(c.Nodes, n)].Host }

// memberFilter selects the database containers. The image would not: each engine imports its own, and runs that of the first node.
const memberFilter = "volume=/var/lib/postgresql/data"

// MemberContainers returns the IDs of the running database containers on a node.
func (c *ReplicatedCluster) MemberContainers(t *testing.T, n *Node) []string {
	t.Helper()
	return DockerFields(t, "--host", c.Engine(n), "ps", "--quiet", "--filter", memberFilter, "--filter", "label=kontiki.role=app")
}

// SetConnected connects a node's host to the LAN, or disconnects it.
func (c *ReplicatedCluster) SetConnected(t *testing.T, n *Node, connected bool) {
	t.Helper()
	c.Hosts[slices.Index(c.Nodes, n)].SetConnected(t, connected)
}

// PowerOff stops a node's machine. It is disconnected first, so that its kernel closes no connection.
func (c *ReplicatedCluster) PowerOff(t *testing.T, n *Node) {
	t.Helper()
	c.SetConnected(t, n, false)
	n.Kill(t)
	c.Daemons[slices.Index(c.Nodes, n)].PowerOff()
}

// PowerOn starts a machine after PowerOff.
func (c *ReplicatedCluster) PowerOn(t *testing.T, n *Node) {
	t.Helper()
	c.SetConnected(t, n, true)
	c.Daemons[slices.Index(c.Nodes, n)].PowerOn(t)
	n.Start(t)
}

// Describe logs the project's status, and the output of its database containers.
func (c *ReplicatedCluster) Describe(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 30*time.Second)
	defer cancel()
	all := c.Client(t)
	r, err := all.Replication(ctx, ReplicatedProject, "db")
	t.Logf("replication: %+v, %v", r, err)
	p, err := all.Project(ctx, ReplicatedProject)
	t.Logf("health: %+v\nvolumes: %+v\nstale volumes: %+v, %v", p.Health, p.Volumes, p.StaleVolumes, err)
	for i, d := range c.Daemons {
		docker := func(args ...string) (string, error) {
			out, err := exec.CommandContext(ctx, "docker", append([]string{"--host", d.Host}, args...)...).CombinedOutput()
			return string(out), err
		}
		names, err := docker("ps", "--all", "--format", "{{.Names}}", "--filter", memberFilter)
		if err != nil {
			continue // the machine is off
		}
		for name := range strings.FieldsSeq(names) {
			out, failed := docker("logs", "--tail", "60", "--timestamps", name)
			t.Logf("%s on %s: %v\n%s", name, c.Nodes[i].Name, errors.Join(err, failed), out)
		}
	}
}
