package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/mirror/postgrestest"
)

const (
	deployers = 64 // concurrent deploying clients
	// operationsPerFault limits the operations of the register clients during a fault, and again after it.
	operationsPerFault = 2000
)

// LoadedCluster is a cluster with many projects, clients that deploy them through all nodes, and users that request
// them at random.
type LoadedCluster struct {
	*MirroredCluster
	Projects []*LoadedProject
	Deploy   func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error)
	ended    atomic.Int64 // projects that have reached the current round's version
	due      int64        // expected value of ended when the round is over
	asked    atomic.Int64 // deployments that were acknowledged
	Away     bool         // while an engine is down, a project may not respond
	clients  *RegisterClients
}

// LoadedProject is a project in a LoadedCluster.
type LoadedProject struct {
	Name string

	mu      sync.Mutex
	allowed []string // versions that a user may see
	active  string   // ID of the deployment
}

// StartLoaded starts three nodes and a database. KONTIKI_LOAD overrides the number of projects, for example 20 for a
// quick run.
func StartLoaded(t *testing.T, projects int, o Options) *LoadedCluster {
	t.Helper()
	if text := os.Getenv("KONTIKI_LOAD"); text != "" {
		var err error
		if projects, err = strconv.Atoi(text); err != nil {
			t.Fatalf("KONTIKI_LOAD: %v", err)
		}
	}
	server := postgrestest.Start(t, postgrestest.Options{})
	db := server.Database(t)
	o.Env = func(*Node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }
	seed := RandomSeed(t)
	l := &LoadedCluster{MirroredCluster: &MirroredCluster{T: t, Server: server, DB: db, Cluster: StartCluster(t, 3, o), Random: rand.New(rand.NewPCG(seed, 1))}}
	for i := range projects {
		l.Projects = append(l.Projects, &LoadedProject{Name: fmt.Sprintf("p%d", i)})
	}
	return l
}

// Round deploys every project and returns the rate in deployments per minute. The faults run in sequence meanwhile.
// During the faults, clients write and read other projects, and their history must be linearizable.
func (l *LoadedCluster) Round(t *testing.T, version string, faults ...func()) float64 {
	t.Helper()
	if len(faults) > 0 {
		l.clients = StartRegisterClients(t, l.Cluster, 6, l.Random.Uint64())
		l.clients.goOn(operationsPerFault)
		l.clients.AwaitResponses(t, 100)
	}
	began, before := time.Now(), l.ended.Load()
	l.due = before + int64(len(l.Projects))
	var next atomic.Int64
	var all sync.WaitGroup
	for i := range deployers {
		first := i % len(l.Nodes)
		c := l.ClientWith(t, client.Config{Patience: Slack * time.Minute}, append(slices.Clone(l.Nodes[first:]), l.Nodes[:first]...)...)
		all.Go(func() {
			for at := next.Add(1); at <= int64(len(l.Projects)); at = next.Add(1) {
				if err := l.replace(t.Context(), c, l.Projects[at-1], version); err != nil {
					t.Errorf("%s of %s: %v", version, l.Projects[at-1].Name, err)
				}
				l.ended.Add(1)
			}
		})
	}
	for i, fault := range faults {
		l.awaitEnded(t, before+int64((i+1)*len(l.Projects)/(len(faults)+2)))
		fault()
	}
	all.Wait()
	took := time.Since(began)
	rate := float64(len(l.Projects)) / took.Minutes()
	t.Logf("%d deployments of %s in %s, %.0f a minute", len(l.Projects), version, took.Round(time.Millisecond), rate)
	if len(faults) > 0 {
		l.clients.Check(t)
	}
	return rate
}

// Amid calls fail while the register clients are busy. It waits until they get responses again and until more
// deployments have finished, if any remain.
func (l *LoadedCluster) Amid(t *testing.T, deployments int, fail func()) {
	t.Helper()
	want := min(l.ended.Load()+int64(deployments), l.due)
	l.clients.goOn(operationsPerFault)
	fail()
	l.clients.goOn(operationsPerFault)
	l.clients.AwaitResponses(t, 100)
	l.awaitEnded(t, want)
}

func (l *LoadedCluster) awaitEnded(t *testing.T, want int64) {
	t.Helper()
	Await(t, "deployments end", 5*time.Minute, func() error {
		if got := l.ended.Load(); got < want {
			return fmt.Errorf("%d have, of %d", got, want)
		}
		return nil
	})
}

// replace deploys a version, which must become active.
func (l *LoadedCluster) replace(ctx context.Context, c *client.Client, p *LoadedProject, version string) error {
	ctx, cancel := context.WithTimeout(ctx, Slack*5*time.Minute)
	defer cancel()
	p.mu.Lock()
	if p.active != "" {
		p.allowed = append(p.allowed, version)
	}
	p.mu.Unlock()
	d, err := l.toItsEnd(ctx, c, p.Name, version)
	if err != nil {
		return err
	}
	if d.Status != fsm.StatusActive {
		return fmt.Errorf("deployment %s is %s: %+v", d.ID, d.Status, d.Failure)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.allowed, p.active = []string{version}, d.ID
	return nil
}

// toItsEnd requests a deployment and waits for it to finish.
func (l *LoadedCluster) toItsEnd(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
	d, err := l.Deploy(ctx, c, project, version)
	if err != nil {
		return d, err
	}
	l.asked.Add(1)
	if err := c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil }); err != nil {
		return d, err
	}
	return c.Deployment(ctx, d.ID)
}

// Users requests random projects through all nodes until stop is called. stop reports every wrong response.
func (l *LoadedCluster) Users(t *testing.T, users int) (stop func()) {
	quit := make(chan struct{})
	var all sync.WaitGroup
	var asked, without atomic.Int64
	for i := range users {
		dice := rand.New(rand.NewPCG(l.Random.Uint64(), 1))
		all.Go(func() {
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for turn := i; ; turn++ {
				select {
				case <-quit:
					return
				case <-tick.C:
				}
				err := l.ask(turn, l.Projects[dice.IntN(len(l.Projects))])
				asked.Add(1)
				if errors.Is(err, errNoAnswer) && l.Away {
					without.Add(1)
				} else if err != nil {
					t.Error(err)
				}
			}
		})
	}
	return func() {
		close(quit)
		all.Wait()
		t.Logf("%d requests of users, %d without an answer", asked.Load(), without.Load())
		if asked.Load() <= without.Load() {
			t.Error("nobody was answered")
		}
	}
}

var errNoAnswer = errors.New("no node answers")

// ask sends one request, trying the next node if a connection fails.
func (l *LoadedCluster) ask(turn int, p *LoadedProject) error {
	p.mu.Lock()
	before := slices.Clone(p.allowed)
	p.mu.Unlock()
	var last error
	behind := true
	for try := 0; try < 2; try++ {
		n := l.Nodes[(turn+try)%len(l.Nodes)]
		status, body, err := Fetch(NoKeepAlive, n, Host(p.Name))
		if err != nil {
			last = fmt.Errorf("node %s: %w", n.Name, err)
			continue
		}
		if status != http.StatusOK {
			return fmt.Errorf("%w for %s: node %s says %d %.200q", errNoAnswer, p.Name, n.Name, status, body)
		}
		p.mu.Lock()
		allowed := slices.Concat(before, p.allowed)
		p.mu.Unlock()
		if slices.Contains(allowed, body) {
			return nil
		}
		if !behind {
			return fmt.Errorf("node %s answers for %s with %.200q, should be one of %v", n.Name, p.Name, body, allowed)
		}
		// Another node reported the switch, and this node may not have applied that entry yet.
		if err := l.catchUp(n, p); err != nil {
			return err
		}
		behind, try = false, try-1
	}
	return fmt.Errorf("%w for %s: %w", errNoAnswer, p.Name, last)
}

// catchUp waits until a node has applied every committed entry.
func (l *LoadedCluster) catchUp(n *Node, p *LoadedProject) (err error) {
	var a Response
	for range 100 {
		if a, err = l.RequestOnce(n, http.MethodGet, "/api/projects/"+p.Name+"?consistent=true", "", ""); err == nil && a.Status == http.StatusOK {
			return nil
		}
		if err := backoff.For(l.T.Context(), 100*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("node %s does not catch up: %d %s, %v", n.Name, a.Status, a.Code, err)
}

// goOn lets the clients run the given number of operations and then pause. An unbounded history would take too long to
// check on a slow machine.
func (a *RegisterClients) goOn(operations int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.rest = len(a.history) + operations
}

// Check verifies that every node serves the latest version of every project, that no acknowledged write is missing, and
// that all nodes and the mirror have the same state.
func (l *LoadedCluster) Check(t *testing.T, version string) {
	t.Helper()
	l.AwaitMembers(t)
	for _, p := range l.Projects {
		l.AwaitServing(t, Host(p.Name), "/", version)
	}
	ds, err := Deployments(t, l.Client(t))
	if err != nil {
		t.Fatal(err)
	}
	active := map[string]string{}
	for _, p := range l.Projects {
		active[p.Name] = p.active
	}
	if err := onlyActive(ds, active); err != nil {
		t.Error(err)
	}
	if got := int64(len(ds)); got != l.asked.Load() {
		t.Errorf("there are %d deployments, %d were acknowledged", got, l.asked.Load())
	}
	l.AwaitEqual(t)
	l.AwaitMirror()
	if found, err := l.Client(t).VerifyMirror(t.Context()); err != nil || found != (api.MirrorVerification{}) {
		t.Errorf("the mirror itself finds %+v, %v", found, err)
	}
}

// RestartDatabase kills the database and starts it again when some more deployments have ended.
func (l *LoadedCluster) RestartDatabase() {
	l.Amid(l.T, len(l.Projects)/10, l.Server.Kill)
	l.Server.Restart(l.T)
}

// DeploySite deploys twenty files to every node.
func DeploySite(t *testing.T) func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
	return func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
		return c.Deploy(ctx, client.DeployRequest{Project: project, Archive: bytes.NewReader(Site(t, version)), ContentType: "application/x-tar",
			Create: true, Replicas: fsm.ReplicasAll})
	}
}
