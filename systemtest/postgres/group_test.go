//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/failover"
)

// cluster stands in for three nodes: it passes on orders and reports, proposes decisions, and replaces volumes.
type cluster struct {
	t     *testing.T
	log   *fsmtest.Log
	hosts []*host
	rand  *rand.Rand
	stop  func() // ends the nodes and the writers

	mu      sync.Mutex // also guards the containers
	monitor *failover.Monitor
	silent  map[*host]bool // whose nodes are down
	replace string         // a member to replace, in addition to the discarded ones
	// observe may change a report, and decide a command. They weaken the protocol, or act at a certain step.
	observe func(*host, *fsm.DatabaseGroup, *failover.Report)
	decide  func(*fsm.DatabaseGroup, fsm.Body) fsm.Body
	// newLeaders makes a new leader take over after each command.
	newLeaders bool
	restart    bool // containers that exit
	trace      []string

	next         atomic.Int64
	acknowledged sync.Map                  // of int64
	routedWrite  atomic.Pointer[time.Time] // when the last write began that the routed member acknowledged
	writerSQL    atomic.Pointer[string]    // precedes each write
}

func newCluster(t *testing.T, m image) *cluster {
	seed, err := strconv.ParseUint(os.Getenv("KONTIKI_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("KONTIKI_SEED=%d, PostgreSQL %s", seed, m.major)
	c := &cluster{t: t, rand: rand.New(rand.NewPCG(seed, 0)), monitor: &failover.Monitor{}, silent: map[*host]bool{}}
	c.writerSQL.Store(new(""))
	var nodes []fsm.Node
	for _, name := range []string{"n1", "n2", "n3"} {
		c.hosts = append(c.hosts, newHost(t, m, name, fsm.PostgresReplicated))
		nodes = append(nodes, fsm.Node{ID: name, ClusterAddr: name + ":7401", Engine: fsm.EngineDocker})
	}
	c.log = fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	c.log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "shop"})
	return c
}

// run creates the group on the first host, and starts the nodes and the writers.
func (c *cluster) run() {
	c.log.Must(c.t, fsm.DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "data", Node: "n1", Secret: fsm.Sealed{Key: "k", Box: make([]byte, 64)}})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, h := range c.hosts {
		h.start()
		wg.Go(func() { c.runNode(ctx, h) })
		wg.Go(func() { c.write(ctx, h) })
	}
	c.stop = func() { cancel(); wg.Wait() }
	c.t.Cleanup(func() {
		if c.stop(); c.t.Failed() {
			c.t.Logf("%s\n%s", strings.Join(c.trace[max(len(c.trace)-30, 0):], "\n"), c.describe())
		}
	})
}

func startCluster(t *testing.T, m image) *cluster {
	c := newCluster(t, m)
	c.begin()
	return c
}

// begin runs a new database until it is protected.
func (c *cluster) begin() {
	c.run()
	c.await("the group is serving", func(g *fsm.DatabaseGroup) bool { return g.Routed() != nil })
	c.primary().sql(createTables)
	c.settle()
}

const createTables = "create table t (id bigint primary key); create table pad (x text); grant all on t to app; create extension amcheck"

func (c *cluster) group() *fsm.DatabaseGroup { return c.log.State().DatabaseGroup("shop", "db") }

func (c *cluster) hostOf(g *fsm.DatabaseGroup, member string) *host {
	return c.hosts[slices.IndexFunc(c.hosts, func(h *host) bool { return h.name == g.Member(member).Node })]
}

func (c *cluster) primary() *host { g := c.group(); return c.hostOf(g, g.Primary) }

// roles returns the primary, and the standbys in a random order.
func (c *cluster) roles() (primary, a, b *host) {
	primary = c.primary()
	others := slices.DeleteFunc(slices.Clone(c.hosts), func(h *host) bool { return h == primary })
	i := c.rand.IntN(2)
	return primary, others[i], others[1-i]
}

func (c *cluster) locked(f func()) { c.mu.Lock(); defer c.mu.Unlock(); f() }

func (c *cluster) note(format string, args ...any) {
	c.trace = append(c.trace, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (c *cluster) runNode(ctx context.Context, h *host) {
	for ; ctx.Err() == nil; time.Sleep(failover.BusyInterval) {
		g := c.group()
		member, silent := g.MemberOn(h.name), false
		c.locked(func() {
			if c.restart && !h.running() {
				h.start()
			}
			if silent = c.silent[h]; member != nil && member.Generation != h.generation && !silent {
				h.kill()
				h.generation = member.Generation
				h.newVolumes()
				h.start()
			}
		})
		if member == nil || silent {
			continue
		}
		call, cancel := context.WithTimeout(ctx, time.Second)
		r, err := h.client.Order(call, failover.OrderFor(g, *member, c.hostOf(g, g.Primary).Addr.String()+":5432", "replication: secret"))
		if cancel(); err == nil {
			c.locked(func() { c.lead(h, r) })
		}
	}
}

func (c *cluster) lead(h *host, r failover.Report) {
	g := c.group()
	if c.observe != nil {
		c.observe(h, g, &r)
	}
	c.monitor.Observe(g, h.name, r, time.Now())
	var wishes failover.Wishes
	for _, h := range c.hosts {
		if m := g.MemberOn(h.name); m == nil {
			wishes.Join = append(wishes.Join, failover.Join{Node: h.name})
		} else if (m.State == fsm.MemberDiscarded || m.Name == c.replace) && !c.silent[h] {
			wishes.Join = append(wishes.Join, failover.Join{Replaces: m.Name, Node: h.name, Generation: m.Generation + 1})
		}
	}
	b := c.monitor.Decide(g, wishes, time.Now())
	if c.decide != nil {
		b = c.decide(g, b)
	}
	if b == nil {
		return
	}
	if s, ok := b.(fsm.DatabaseSuspend); ok && s.Discard {
		c.t.Logf("discarding %s: %s", s.Member, s.Reason)
	}
	if c.note("%T%+v: %v", b, b, c.log.Try(b)); c.newLeaders {
		c.monitor = &failover.Monitor{}
	}
}

// write inserts rows into one host for as long as it lets them in, like an application that ignores the route.
func (c *cluster) write(ctx context.Context, h *host) {
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		conn, err := connect(ctx, h.Addr.String(), "app", password, "")
		if err != nil {
			continue
		}
		for err == nil {
			id, began := c.next.Add(1), time.Now()
			if _, err = conn.Exec(ctx, fmt.Sprintf("%sinsert into t values (%d)", *c.writerSQL.Load(), id)).ReadAll(); err == nil {
				c.acknowledged.Store(id, true)
				if m := c.group().Routed(); m != nil && m.Node == h.name {
					c.routedWrite.Store(&began)
				}
			}
			time.Sleep(20 * time.Millisecond)
		}
		_ = conn.Close(ctx)
	}
}

func (c *cluster) describe() string {
	text := fmt.Sprintf("%+v", *c.group())
	for _, h := range c.hosts {
		r, err := h.report()
		text += fmt.Sprintf("\n%s: %+v %v", h.name, r, err)
	}
	return text
}

func (c *cluster) await(what string, done func(*fsm.DatabaseGroup) bool) {
	c.t.Helper()
	eventually(c.t, what, func() error {
		if g := c.group(); !done(g) {
			return fmt.Errorf("%s in epoch %d", g.Phase, g.Epoch)
		}
		return nil
	})
}

// awaitWrites waits until the route leads to a member that acknowledges a write that begins from now on.
func (c *cluster) awaitWrites() {
	c.t.Helper()
	now := time.Now()
	c.await("writes work", func(*fsm.DatabaseGroup) bool { last := c.routedWrite.Load(); return last != nil && last.After(now) })
}

// awaitFailover waits until the primary of a later epoch serves writes.
func (c *cluster) awaitFailover(epoch uint32) {
	c.t.Helper()
	c.await("a new epoch is serving", func(g *fsm.DatabaseGroup) bool { return g.Epoch > epoch && g.Routed() != nil })
	c.awaitWrites()
}

// settle waits until three eligible members are running and writes work.
func (c *cluster) settle() {
	c.t.Helper()
	c.await("all members are eligible and ready", func(g *fsm.DatabaseGroup) bool {
		return g.Phase == fsm.GroupServing && g.Eligible() == 3 && !slices.ContainsFunc(c.hosts, func(h *host) bool {
			r, _ := h.report()
			return !r.Ready || r.Epoch != g.Epoch || r.Position.Timeline != g.Epoch
		})
	})
	c.awaitWrites()
}

// lost returns how many acknowledged rows a host lacks, and how many there are.
func (c *cluster) lost(h *host) (lost, total int, err error) {
	missing := map[string]bool{}
	c.acknowledged.Range(func(id, _ any) bool { missing[fmt.Sprint(id)] = true; return true })
	total = len(missing)
	ids, err := h.try(c.t.Context(), "select id from t")
	for _, id := range ids {
		delete(missing, id)
	}
	return len(missing), total, err
}

func (c *cluster) requireNoLoss() int {
	c.t.Helper()
	var lost, total int
	eventually(c.t, "the primary can be read", func() (err error) {
		g := c.group()
		if lost, total, err = c.lost(c.hostOf(g, g.Primary)); g.Routed() == nil || c.group().Epoch != g.Epoch {
			return errors.New("the primary is changing")
		}
		return err
	})
	if lost > 0 {
		c.t.Fatalf("lost %d of %d acknowledged commits", lost, total)
	}
	return total
}

// finish checks that all members have the same rows, and that pg_amcheck finds no damage on any.
func (c *cluster) finish() {
	c.t.Helper()
	c.settle()
	total := c.requireNoLoss()
	c.stop()
	eventually(c.t, "the members have the same rows", func() error {
		sums := map[string]bool{}
		for _, h := range c.hosts {
			sum, err := h.try(c.t.Context(), "select count(*) || ' ' || sum(id) || ' ' || (select count(*) from pad) from t")
			if err != nil {
				return err
			}
			sums[sum[0]] = true
		}
		if len(sums) > 1 {
			return fmt.Errorf("%q", slices.Collect(maps.Keys(sums)))
		}
		return nil
	})
	for _, h := range c.hosts {
		check := exec.Command("chroot", fmt.Sprintf("/proc/%d/root", h.cmd.Process.Pid), "/usr/lib/postgresql/"+h.major+"/bin/pg_amcheck", "--heapallindexed", "-U", "postgres", "app")
		if out, err := check.CombinedOutput(); err != nil {
			c.t.Errorf("pg_amcheck on %s: %v: %s", h.name, err, out)
		}
	}
	c.t.Logf("lost 0 of %d acknowledged commits; the last epoch is %d, and %d members were rebuilt", total, c.group().Epoch, c.group().Named-3)
}

// cut drops the packets between a host and others.
func (c *cluster) cut(h *host, others ...*host) {
	for _, other := range others {
		h.IP(c.t, "neigh replace "+other.Addr.String()+" lladdr 02:00:00:00:00:01 dev eth0 nud permanent")
		other.IP(c.t, "neigh replace "+h.Addr.String()+" lladdr 02:00:00:00:00:01 dev eth0 nud permanent")
	}
}

func (c *cluster) silence(h *host, silent bool) { c.locked(func() { c.silent[h] = silent }) }
func (c *cluster) kill(h *host)                 { c.locked(func() { c.note("kill %s", h.name); h.kill() }) }

func (c *cluster) start(h *host) {
	c.locked(func() {
		if !h.running() {
			c.note("start %s", h.name)
			h.start()
		}
	})
}

func (c *cluster) reconnect() {
	for _, h := range c.hosts {
		h.IP(c.t, "neigh flush dev eth0 nud permanent")
	}
}

// heal ends all faults.
func (c *cluster) heal() {
	c.reconnect()
	for _, h := range c.hosts {
		c.silence(h, false)
		c.start(h)
	}
}

// writeSome waits for a number of further acknowledged writes.
func (c *cluster) writeSome() {
	for range 5 + c.rand.IntN(10) {
		c.awaitWrites()
	}
}

// writeUnreplicated makes a primary write WAL that it never acknowledges.
func (h *host) writeUnreplicated() {
	h.sql("set synchronous_commit = local; insert into pad select repeat('x', 500) from generate_series(1, 2000)")
}

func isCode(err error, code string) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && failure.Code == code
}
