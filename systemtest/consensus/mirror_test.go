package consensus

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
	"kontiki/systemtest/harness"
)

func startMirrored(t *testing.T, users int) *harness.MirroredCluster {
	seed := harness.RandomSeed(t)
	c := &harness.MirroredCluster{T: t, Server: postgrestest.Start(t, postgrestest.Options{}), Random: rand.New(rand.NewPCG(seed, 1))}
	c.DB = c.Server.Database(t)
	c.Cluster = harness.StartCluster(t, 3, harness.Options{Settings: fastNodeAway, Env: func(*harness.Node) []string {
		// Longer than usual, so that the leader changes only when the test kills or pauses it.
		return []string{"KONTIKI_POSTGRES=" + c.DB.DSN(), "KONTIKI_RAFT_HEARTBEAT=500ms", "KONTIKI_RAFT_ELECTION=500ms", "KONTIKI_RAFT_LEASE=400ms"}
	}})
	ctx, stop := context.WithCancel(t.Context())
	c.Stop = stop
	t.Cleanup(func() { endMirrored(c) })
	for i := range users {
		u := &randomUser{MirroredCluster: c, random: rand.New(rand.NewPCG(seed, uint64(i)+2)), archive: harness.Site(t, fmt.Sprint("user ", i))}
		for _, n := range c.Nodes {
			u.through = append(u.through, c.Client(t, n))
		}
		c.Over.Go(func() { u.run(ctx) })
	}
	c.Over.Go(func() { watchMirror(ctx, c) })
	return c
}

func endMirrored(c *harness.MirroredCluster) {
	c.Stop()
	c.Over.Wait()
}

// randomUser sends random requests for a few projects through any node, one at a time. Requests may fail.
type randomUser struct {
	*harness.MirroredCluster
	through []*client.Client
	random  *rand.Rand
	archive []byte
}

func (u *randomUser) run(ctx context.Context) {
	for ctx.Err() == nil {
		one, cancel := context.WithTimeout(ctx, 5*time.Second)
		if err := u.doSomething(one, u.through[u.random.IntN(len(u.through))]); err == nil {
			u.Writes.Add(1)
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
	d, err := c.Deploy(ctx, client.DeployRequest{Project: project, Archive: bytes.NewReader(u.archive), Create: true})
	if err != nil || u.random.IntN(3) > 0 {
		return err
	}
	return c.Follow(ctx, d.ID, 0, func(api.Event) error { return nil })
}

// watchMirror continuously checks the mirror. Its index must not decrease within a generation, and its writer's term must
// never decrease.
func watchMirror(ctx context.Context, c *harness.MirroredCluster) {
	applied, term := map[string]uint64{}, uint64(0)
	for ctx.Err() == nil {
		var m harness.MirrorContent
		out, err := harness.PSQL(ctx, c.DB, `SELECT jsonb_build_object('life', life, 'applied', applied_index, 'term', writer_term) FROM mirror_state`)
		if err != nil || json.Unmarshal(out, &m.State) != nil {
			continue // the database is down or was just wiped
		}
		now := m.State
		if now.Applied < applied[now.Life] {
			c.T.Errorf("in life %s the mirror fell from entry %d to %d", now.Life, applied[now.Life], now.Applied)
		}
		if now.Term < term {
			c.T.Errorf("after the leader of term %d that of term %d writes", term, now.Term)
		}
		applied[now.Life], term = now.Applied, now.Term
		c.Looks.Add(1)
		c.Lives.Store(int64(len(applied)))
	}
}

// awaitLooks waits until watch has read the mirror the given number of times and has seen the given number of
// generations.
func awaitLooks(c *harness.MirroredCluster, looks, lives int64) {
	c.T.Helper()
	harness.Await(c.T, "the mirror is seen", 90*time.Second, func() error {
		if c.Looks.Load() < looks || c.Lives.Load() < lives {
			return fmt.Errorf("%d looks, %d lives", c.Looks.Load(), c.Lives.Load())
		}
		return nil
	})
}

// awaitMirroredWrites waits for more writes, which must succeed regardless of the mirror's state.
func awaitMirroredWrites(c *harness.MirroredCluster) {
	c.T.Helper()
	want := c.Writes.Load() + 1 + c.Random.Int64N(4)
	harness.Await(c.T, "writes go on", 90*time.Second, func() error {
		if got := c.Writes.Load(); got < want {
			return fmt.Errorf("%d of %d writes", got, want)
		}
		return nil
	})
}

const (
	wipeFault   = 2 // index in mirrorFaults
	shortFaults = 4 // number of faults in a short run
)

// mirrorFaults are injected into the database and the leader while users deploy.
var mirrorFaults = []struct {
	name string
	do   func(c *harness.MirroredCluster)
}{
	{"the database is killed", func(c *harness.MirroredCluster) {
		c.Server.Kill()
		awaitMirroredWrites(c)
		c.Server.Restart(c.T)
	}},
	{"the database is paused", func(c *harness.MirroredCluster) {
		c.Server.Pause()
		awaitMirroredWrites(c)
		c.Server.Continue()
	}},
	{"the database is wiped", func(c *harness.MirroredCluster) { c.DB.Wipe(c.T) }},
	{"the leader is killed", func(c *harness.MirroredCluster) {
		n := c.Leader(c.T)
		n.Kill(c.T)
		awaitMirroredWrites(c)
		n.Start(c.T)
		c.AwaitReady(c.T, n)
	}},
	{"the leader is paused", func(c *harness.MirroredCluster) {
		n := c.Leader(c.T)
		n.Pause(c.T)
		awaitMirroredWrites(c)
		c.AwaitMirror() // the new leader writes the mirror; watch detects a late write by the paused one
		n.Resume(c.T)
	}},
}

// faultOrder returns a random order of mirrorFaults. The wipe comes early, because only content written after it can be
// compared.
func faultOrder(c *harness.MirroredCluster) []int {
	number := shortFaults
	if harness.FullRun() {
		number = len(mirrorFaults)
	}
	order := c.Random.Perm(number)
	if at := slices.Index(order, wipeFault); at > 1 {
		early := c.Random.IntN(2)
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
	awaitLooks(c, 1, 1)
	rounds := 1
	if harness.FullRun() {
		rounds = 12
	}
	for range rounds {
		for _, i := range faultOrder(c) {
			t.Log(mirrorFaults[i].name)
			mirrorFaults[i].do(c)
			if awaitMirroredWrites(c); c.Random.IntN(2) == 0 {
				c.AwaitMirror()
			}
		}
	}
	awaitLooks(c, 10, 2)
	endMirrored(c)
	c.AwaitMirror()
	if found, err := c.Client(t).VerifyMirror(t.Context()); err != nil || found != (api.MirrorVerification{}) {
		t.Errorf("the mirror itself finds %+v, %v", found, err)
	}
	m := harness.ReadMirror(t, c.DB)
	leader := c.Leader(t)
	c.AwaitEqual(t)
	for _, n := range c.Nodes {
		n.Stop(t)
	}
	e := harness.ReplayMirror(t, leader, m.State.Applied)
	e.Compare(m)
	gone := len(m.Gone["deployments"])
	t.Logf("%d writes, %d looks, %d lives, at entry %d, history from %d: %d projects, %d deployments (%d gone), %d events, %d repairs, %d audit records", c.Writes.Load(), c.Looks.Load(),
		c.Lives.Load(), m.State.Applied, m.State.From, len(m.Rows["projects"]), len(m.Rows["deployments"]), gone, len(m.Rows["deployment_events"]), len(m.Rows["repairs"]), len(m.Rows["audit"]))
	if len(m.Rows["deployments"]) == 0 || len(m.Rows["deployment_events"]) < 20 {
		t.Error("too little was going on")
	}
}
