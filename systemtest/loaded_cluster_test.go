//go:build faults || bench

package systemtest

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

// loadedCluster is a cluster with many projects, clients that deploy them through all nodes, and users that request
// them at random.
type loadedCluster struct {
	*mirroredCluster
	projects []*loadedProject
	deploy   func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error)
	ended    atomic.Int64 // projects that have reached the current round's version
	due      int64        // expected value of ended when the round is over
	asked    atomic.Int64 // deployments that were acknowledged
	away     bool         // while an engine is down, a project may not respond
	clients  *registerClients
}

// loadedProject is a project in a loadedCluster.
type loadedProject struct {
	name string

	mu      sync.Mutex
	allowed []string // versions that a user may see
	active  string   // ID of the deployment
}

// startLoaded starts three nodes and a database. KONTIKI_LOAD overrides the number of projects, for example 20 for a
// quick run.
func startLoaded(t *testing.T, projects int, o options) *loadedCluster {
	t.Helper()
	if text := os.Getenv("KONTIKI_LOAD"); text != "" {
		var err error
		if projects, err = strconv.Atoi(text); err != nil {
			t.Fatalf("KONTIKI_LOAD: %v", err)
		}
	}
	server := postgrestest.Start(t, postgrestest.Options{})
	db := server.Database(t)
	o.env = func(*node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }
	seed := randomSeed(t)
	l := &loadedCluster{mirroredCluster: &mirroredCluster{t: t, server: server, db: db, cluster: startCluster(t, 3, o), random: rand.New(rand.NewPCG(seed, 1))}}
	for i := range projects {
		l.projects = append(l.projects, &loadedProject{name: fmt.Sprintf("p%d", i)})
	}
	return l
}

// round deploys every project and returns the rate in deployments per minute. The faults run in sequence meanwhile.
// During the faults, clients write and read other projects, and their history must be linearizable.
func (l *loadedCluster) round(t *testing.T, version string, faults ...func()) float64 {
	t.Helper()
	if len(faults) > 0 {
		l.clients = startRegisterClients(t, l.cluster, 6, l.random.Uint64())
		l.clients.goOn(operationsPerFault)
		l.clients.awaitAnswers(t, 100)
	}
	began, before := time.Now(), l.ended.Load()
	l.due = before + int64(len(l.projects))
	var next atomic.Int64
	var all sync.WaitGroup
	for i := range deployers {
		first := i % len(l.nodes)
		c := l.clientWith(t, client.Config{Patience: slack * time.Minute}, append(slices.Clone(l.nodes[first:]), l.nodes[:first]...)...)
		all.Go(func() {
			for at := next.Add(1); at <= int64(len(l.projects)); at = next.Add(1) {
				if err := l.replace(t.Context(), c, l.projects[at-1], version); err != nil {
					t.Errorf("%s of %s: %v", version, l.projects[at-1].name, err)
				}
				l.ended.Add(1)
			}
		})
	}
	for i, fault := range faults {
		l.awaitEnded(t, before+int64((i+1)*len(l.projects)/(len(faults)+2)))
		fault()
	}
	all.Wait()
	took := time.Since(began)
	rate := float64(len(l.projects)) / took.Minutes()
	t.Logf("%d deployments of %s in %s, %.0f a minute", len(l.projects), version, took.Round(time.Millisecond), rate)
	if len(faults) > 0 {
		l.clients.check(t)
	}
	return rate
}

// amid calls fail while the register clients are busy. It waits until they get responses again and until more
// deployments have finished, if any remain.
func (l *loadedCluster) amid(t *testing.T, deployments int, fail func()) {
	t.Helper()
	want := min(l.ended.Load()+int64(deployments), l.due)
	l.clients.goOn(operationsPerFault)
	fail()
	l.clients.goOn(operationsPerFault)
	l.clients.awaitAnswers(t, 100)
	l.awaitEnded(t, want)
}

func (l *loadedCluster) awaitEnded(t *testing.T, want int64) {
	t.Helper()
	await(t, "deployments end", 5*time.Minute, func() error {
		if got := l.ended.Load(); got < want {
			return fmt.Errorf("%d have, of %d", got, want)
		}
		return nil
	})
}

// replace deploys a version, which must become active.
func (l *loadedCluster) replace(ctx context.Context, c *client.Client, p *loadedProject, version string) error {
	ctx, cancel := context.WithTimeout(ctx, slack*5*time.Minute)
	defer cancel()
	p.mu.Lock()
	if p.active != "" {
		p.allowed = append(p.allowed, version)
	}
	p.mu.Unlock()
	d, err := l.toItsEnd(ctx, c, p.name, version)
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
func (l *loadedCluster) toItsEnd(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
	d, err := l.deploy(ctx, c, project, version)
	if err != nil {
		return d, err
	}
	l.asked.Add(1)
	if err := c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil }); err != nil {
		return d, err
	}
	return c.Deployment(ctx, d.ID)
}

// users requests random projects through all nodes until stop is called. stop reports every wrong response.
func (l *loadedCluster) users(t *testing.T, users int) (stop func()) {
	quit := make(chan struct{})
	var all sync.WaitGroup
	var asked, without atomic.Int64
	for i := range users {
		dice := rand.New(rand.NewPCG(l.random.Uint64(), 1))
		all.Go(func() {
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for turn := i; ; turn++ {
				select {
				case <-quit:
					return
				case <-tick.C:
				}
				err := l.ask(turn, l.projects[dice.IntN(len(l.projects))])
				asked.Add(1)
				if errors.Is(err, errNoAnswer) && l.away {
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
func (l *loadedCluster) ask(turn int, p *loadedProject) error {
	p.mu.Lock()
	before := slices.Clone(p.allowed)
	p.mu.Unlock()
	var last error
	behind := true
	for try := 0; try < 2; try++ {
		n := l.nodes[(turn+try)%len(l.nodes)]
		status, body, err := fetch(noKeepAlive, n, host(p.name))
		if err != nil {
			last = fmt.Errorf("node %s: %w", n.name, err)
			continue
		}
		if status != http.StatusOK {
			return fmt.Errorf("%w for %s: node %s says %d %.200q", errNoAnswer, p.name, n.name, status, body)
		}
		p.mu.Lock()
		allowed := slices.Concat(before, p.allowed)
		p.mu.Unlock()
		if slices.Contains(allowed, body) {
			return nil
		}
		if !behind {
			return fmt.Errorf("node %s answers for %s with %.200q, should be one of %v", n.name, p.name, body, allowed)
		}
		// Another node reported the switch, and this node may not have applied that entry yet.
		if err := l.catchUp(n, p); err != nil {
			return err
		}
		behind, try = false, try-1
	}
	return fmt.Errorf("%w for %s: %w", errNoAnswer, p.name, last)
}

// catchUp waits until a node has applied every committed entry.
func (l *loadedCluster) catchUp(n *node, p *loadedProject) (err error) {
	var a answer
	for range 100 {
		if a, err = l.once(n, http.MethodGet, "/api/projects/"+p.name+"?consistent=true", "", ""); err == nil && a.status == http.StatusOK {
			return nil
		}
		if err := backoff.For(l.t.Context(), 100*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("node %s does not catch up: %d %s, %v", n.name, a.status, a.code, err)
}

// goOn lets the clients run the given number of operations and then pause. An unbounded history would take too long to
// check on a slow machine.
func (a *registerClients) goOn(operations int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.rest = len(a.history) + operations
}

// check verifies that every node serves the latest version of every project, that no acknowledged write is missing, and
// that all nodes and the mirror have the same state.
func (l *loadedCluster) check(t *testing.T, version string) {
	t.Helper()
	l.awaitMembers(t)
	for _, p := range l.projects {
		l.serves(t, host(p.name), "/", version)
	}
	ds, err := deployments(t, l.client(t))
	if err != nil {
		t.Fatal(err)
	}
	active := map[string]string{}
	for _, p := range l.projects {
		active[p.name] = p.active
	}
	if err := onlyActive(ds, active); err != nil {
		t.Error(err)
	}
	if got := int64(len(ds)); got != l.asked.Load() {
		t.Errorf("there are %d deployments, %d were acknowledged", got, l.asked.Load())
	}
	l.awaitEqual(t)
	l.awaitMirror()
	if found, err := l.client(t).VerifyMirror(t.Context()); err != nil || found != (api.MirrorVerification{}) {
		t.Errorf("the mirror itself finds %+v, %v", found, err)
	}
}

// restartDatabase kills the database and starts it again when some more deployments have ended.
func (l *loadedCluster) restartDatabase() {
	l.amid(l.t, len(l.projects)/10, l.server.Kill)
	l.server.Restart(l.t)
}

// deploySite deploys twenty files to every node.
func deploySite(t *testing.T) func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
	return func(ctx context.Context, c *client.Client, project, version string) (fsm.Deployment, error) {
		return c.Deploy(ctx, client.DeployRequest{Project: project, Archive: bytes.NewReader(site(t, version)), ContentType: "application/x-tar",
			How: client.How{Create: true, Replicas: fsm.ReplicasAll}})
	}
}
