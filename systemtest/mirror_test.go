package systemtest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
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
	"kontiki/internal/mirror/postgrestest"
)

// mirroredCluster is a cluster with a PostgreSQL mirror, users that deploy continuously, and a goroutine that checks
// the mirror.
type mirroredCluster struct {
	*cluster
	t      *testing.T
	server *postgrestest.Server
	db     *postgrestest.Database
	random *rand.Rand
	stop   context.CancelFunc
	over   sync.WaitGroup
	writes atomic.Int64 // acknowledged writes
	looks  atomic.Int64 // reads of the mirror
	lives  atomic.Int64 // mirror generations; a wipe starts a new one
}

// seedEnv holds the seed of an earlier run, whose random choices are then repeated.
const seedEnv = "KONTIKI_SEED"

func randomSeed(t *testing.T) uint64 {
	seed := rand.Uint64()
	if s := os.Getenv(seedEnv); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("%s: %v", seedEnv, err)
		}
	}
	t.Logf("again with %s=%d", seedEnv, seed)
	return seed
}

func startMirrored(t *testing.T, users int) *mirroredCluster {
	seed := randomSeed(t)
	c := &mirroredCluster{t: t, server: postgrestest.Start(t, postgrestest.Options{}), random: rand.New(rand.NewPCG(seed, 1))}
	c.db = c.server.Database(t)
	c.cluster = startCluster(t, 3, options{settings: fastNodeAway, env: func(*node) []string {
		// Longer than usual, so that the leader changes only when the test kills or pauses it.
		return []string{"KONTIKI_POSTGRES=" + c.db.DSN(), "KONTIKI_RAFT_HEARTBEAT=500ms", "KONTIKI_RAFT_ELECTION=500ms", "KONTIKI_RAFT_LEASE=400ms"}
	}})
	ctx, stop := context.WithCancel(t.Context())
	c.stop = stop
	t.Cleanup(c.end)
	for i := range users {
		u := &randomUser{mirroredCluster: c, random: rand.New(rand.NewPCG(seed, uint64(i)+2)), archive: site(t, fmt.Sprint("user ", i))}
		for _, n := range c.nodes {
			u.through = append(u.through, c.client(t, n))
		}
		c.over.Go(func() { u.run(ctx) })
	}
	c.over.Go(func() { c.watch(ctx) })
	return c
}

func (c *mirroredCluster) end() {
	c.stop()
	c.over.Wait()
}

// randomUser sends random requests for a few projects through any node, one at a time. Requests may fail.
type randomUser struct {
	*mirroredCluster
	through []*client.Client
	random  *rand.Rand
	archive []byte
}

func (u *randomUser) run(ctx context.Context) {
	for ctx.Err() == nil {
		one, cancel := context.WithTimeout(ctx, 5*time.Second)
		if err := u.doSomething(one, u.through[u.random.IntN(len(u.through))]); err == nil {
			u.writes.Add(1)
		}
		cancel()
	}
}

func (u *randomUser) doSomething(ctx context.Context, c *client.Client) error {
	project := []string{"blog", "shop", "wiki", "docs"}[u.random.IntN(4)]
	switch u.random.IntN(12) {
	case 0:
		return c.DeleteProject(ctx, project)
	case 1:
		_, err := c.UpdateProject(ctx, project, api.ProjectUpdate{Metadata: map[string]string{"n": fmt.Sprint(u.random.IntN(100))}})
		return err
	case 2:
		for d, err := range c.Every(ctx, client.Filter{Project: project, Status: fsm.StatusQueued}) {
			if err == nil {
				_, err = c.Cancel(ctx, d.ID)
			}
			return err
		}
		return nil
	}
	d, err := c.Deploy(ctx, client.DeployRequest{Project: project, Archive: bytes.NewReader(u.archive), How: client.How{Create: true}})
	if err != nil || u.random.IntN(3) > 0 {
		return err
	}
	return c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil })
}

// watch continuously checks the mirror. Its index must not decrease within a generation, and its writer's term must
// never decrease.
func (c *mirroredCluster) watch(ctx context.Context) {
	applied, term := map[string]uint64{}, uint64(0)
	for ctx.Err() == nil {
		var m mirrorContent
		out, err := psql(ctx, c.db, `SELECT jsonb_build_object('life', life, 'applied', applied_index, 'term', writer_term) FROM mirror_state`)
		if err != nil || json.Unmarshal(out, &m.State) != nil {
			continue // the database is down or was just wiped
		}
		now := m.State
		if now.Applied < applied[now.Life] {
			c.t.Errorf("in life %s the mirror fell from entry %d to %d", now.Life, applied[now.Life], now.Applied)
		}
		if now.Term < term {
			c.t.Errorf("after the leader of term %d that of term %d writes", term, now.Term)
		}
		applied[now.Life], term = now.Applied, now.Term
		c.looks.Add(1)
		c.lives.Store(int64(len(applied)))
	}
}

// awaitLooks waits until watch has read the mirror the given number of times and has seen the given number of
// generations.
func (c *mirroredCluster) awaitLooks(looks, lives int64) {
	c.t.Helper()
	await(c.t, "the mirror is seen", 90*time.Second, func() error {
		if c.looks.Load() < looks || c.lives.Load() < lives {
			return fmt.Errorf("%d looks, %d lives", c.looks.Load(), c.lives.Load())
		}
		return nil
	})
}

// awaitWrites waits for more writes, which must succeed regardless of the mirror's state.
func (c *mirroredCluster) awaitWrites() {
	c.t.Helper()
	want := c.writes.Load() + 1 + c.random.Int64N(4)
	await(c.t, "writes go on", 90*time.Second, func() error {
		if got := c.writes.Load(); got < want {
			return fmt.Errorf("%d of %d writes", got, want)
		}
		return nil
	})
}

// awaitMirror waits until the mirror catches up with the cluster's current index.
func (c *mirroredCluster) awaitMirror() {
	c.t.Helper()
	all := c.client(c.t)
	status, err := all.Status(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	await(c.t, fmt.Sprintf("the mirror is at entry %d", status.Applied), 90*time.Second, func() error {
		m, err := all.Mirror(c.t.Context())
		if err == nil && (m.State != api.MirrorStreaming || m.Applied < status.Applied) {
			err = fmt.Errorf("%+v", m)
		}
		return err
	})
}

const (
	wipeFault   = 2 // index in mirrorFaults
	shortFaults = 4 // number of faults in a short run
)

// mirrorFaults are injected into the database and the leader while users deploy.
var mirrorFaults = []struct {
	name string
	do   func(c *mirroredCluster)
}{
	{"the database is killed", func(c *mirroredCluster) {
		c.server.Kill()
		c.awaitWrites()
		c.server.Restart(c.t)
	}},
	{"the database is paused", func(c *mirroredCluster) {
		c.server.Pause()
		c.awaitWrites()
		c.server.Continue()
	}},
	{"the database is wiped", func(c *mirroredCluster) { c.db.Wipe(c.t) }},
	{"the leader is killed", func(c *mirroredCluster) {
		n := c.leader(c.t)
		n.kill(c.t)
		c.awaitWrites()
		n.start(c.t)
		c.awaitReady(c.t, n)
	}},
	{"the leader is paused", func(c *mirroredCluster) {
		n := c.leader(c.t)
		n.pause(c.t)
		c.awaitWrites()
		c.awaitMirror() // the new leader writes the mirror; watch detects a late write by the paused one
		n.resume(c.t)
	}},
}

// faultOrder returns a random order of mirrorFaults. The wipe comes early, because only content written after it can be
// compared.
func (c *mirroredCluster) faultOrder() []int {
	number := shortFaults
	if fullRun() {
		number = len(mirrorFaults)
	}
	order := c.random.Perm(number)
	if at := slices.Index(order, wipeFault); at > 1 {
		early := c.random.IntN(2)
		order[at], order[early] = order[early], order[at]
	}
	return order
}

// TestSystemKillPostgresAndLeader deploys continuously while the database is killed, paused and wiped and the leader is
// killed and paused, in random order. It then replays a node's log up to the mirror's index and compares every column
// of every row. KONTIKI_FAULTS=all adds more faults and rounds.
func TestSystemKillPostgresAndLeader(t *testing.T) {
	t.Parallel()
	c := startMirrored(t, 2)
	c.awaitLooks(1, 1)
	rounds := 1
	if fullRun() {
		rounds = 12
	}
	for range rounds {
		for _, i := range c.faultOrder() {
			t.Log(mirrorFaults[i].name)
			mirrorFaults[i].do(c)
			if c.awaitWrites(); c.random.IntN(2) == 0 {
				c.awaitMirror()
			}
		}
	}
	c.awaitLooks(10, 2)
	c.end()
	c.awaitMirror()
	if found, err := c.client(t).VerifyMirror(t.Context()); err != nil || found != (api.MirrorVerification{}) {
		t.Errorf("the mirror itself finds %+v, %v", found, err)
	}
	m := readMirror(t, c.db)
	leader := c.leader(t)
	c.awaitEqual(t)
	for _, n := range c.nodes {
		n.stop(t)
	}
	e := replay(t, leader, m.State.Applied)
	e.compare(m)
	gone := len(m.Gone["deployments"])
	t.Logf("%d writes, %d looks, %d lives, at entry %d, history from %d: %d projects, %d deployments (%d gone), %d events, %d repairs, %d audit records", c.writes.Load(), c.looks.Load(),
		c.lives.Load(), m.State.Applied, m.State.From, len(m.Rows["projects"]), len(m.Rows["deployments"]), gone, len(m.Rows["deployment_events"]), len(m.Rows["repairs"]), len(m.Rows["audit"]))
	if len(m.Rows["deployments"]) == 0 || len(m.Rows["deployment_events"]) < 20 {
		t.Error("too little was going on")
	}
}
