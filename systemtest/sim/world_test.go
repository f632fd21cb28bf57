package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/cluster"
	"kontiki/fsm"
)

// world is one simulated cluster.
type world struct {
	t     *testing.T
	seed  uint64
	rng   *rand.Rand // for the fault schedule; used only by the test's goroutine
	level fsm.Level  // at which the cluster is formed
	drawn uint64     // faults drawn so far
	net   *cluster.MemoryNetwork
	nodes []*node
	book  *history
	tally *countEvents
	// engines is nil unless the nodes run containers.
	engines    *engines
	stopModels func()

	faults    []fault
	faulty    atomic.Bool  // faults have been injected since the last recovery
	recovered atomic.Int64 // when the last recovery was, as an fsm.Time
}

func newWorld(t *testing.T, seed uint64, count int) *world {
	w := &world{t: t, seed: seed, level: fsm.LevelNewest, rng: rand.New(rand.NewPCG(seed, 1)), net: cluster.NewMemoryNetwork(), book: newBook(t), tally: newTally(),
		faults: faults}
	for i := range count {
		id := fmt.Sprintf("n%d", i+1)
		w.book.disks[id] = newDisk(rand.New(rand.NewPCG(seed, uint64(100+i))))
		w.nodes = append(w.nodes, &node{w: w, id: id, store: cluster.NewMemoryStore(), disk: w.book.disks[id]})
	}
	return w
}

// clusterSize returns a larger number of nodes for one seed in every, and otherwise the usual number. Every other large cluster
// has non-voters.
func clusterSize(seed, every uint64, usual int) int {
	switch seed % (2 * every) {
	case 0:
		return fsm.MaxVoters + 2
	case every:
		return fsm.MaxVoters
	}
	return usual
}

// settings returns shorter intervals than the defaults, so that everything happens within a minute. Some seeds also
// allow fewer attempts.
func (w *world) settings() fsm.Settings {
	s := fsm.DefaultSettings()
	if w.seed%3 == 0 {
		s.MaxAttempts, s.Queue = 2, "all"
	}
	s.NodeAway, s.NodeLost, s.Stuck = 3_000, 12_000, 20_000
	s.Builds, s.Keep, s.FullPass = 2, 2, 10_000
	for p := range s.Deadlines {
		s.Deadlines[p] = 20_000
	}
	return s
}

// form starts the nodes and forms a cluster: n1 bootstraps it and the others join with a token.
func (w *world) form() {
	for _, n := range w.nodes {
		n.start()
	}
	first := w.nodes[0]
	if err := first.cluster.Bootstrap(first.id); err != nil {
		w.t.Fatal(err)
	}
	w.propose(fsm.ClusterInit{ID: "sim", Settings: w.settings(), Node: fsm.Node{ID: first.id, ClusterAddr: first.id, Incarnation: first.id},
		Token: fsm.Token{ID: "t1", Name: "root", Hash: []byte("root")}})
	if w.level > fsm.Level1 {
		w.propose(fsm.ClusterLevel{Level: w.level})
	}
	for _, n := range w.nodes[1:] {
		token := strings.Repeat(n.id, 32)
		w.propose(fsm.JoinTokenCreate{ID: token, ExpiresAt: 1 << 50})
		w.propose(fsm.NodeJoin{TokenID: token, Node: fsm.Node{ID: n.id, ClusterAddr: n.id, Incarnation: n.id}})
	}
	w.until(time.Minute, "the voters are promoted and all nodes are ready", func() string {
		voters, ready := 0, 0
		for _, m := range first.cluster.Members() {
			if m.Voter {
				voters++
			}
		}
		for n := range first.fsm.State().Nodes() {
			if n.State == fsm.NodeReady {
				ready++
			}
		}
		if voters == min(len(w.nodes), fsm.MaxVoters) && ready == len(w.nodes) {
			return ""
		}
		return fmt.Sprintf("%d vote, %d are ready", voters, ready)
	})
	for _, n := range w.nodes {
		n.known = true
	}
}

func (w *world) propose(b fsm.Body) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := w.nodes[0].cluster.Propose(ctx, fsm.NewCommand(b, "test")); err != nil {
		w.t.Fatalf("%s: %v", b.Kind(), err)
	}
}

// until waits until missing returns "".
func (w *world) until(limit time.Duration, what string, missing func() string) {
	w.t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		last := missing()
		if last == "" {
			return
		}
		if time.Since(began) > limit {
			w.fatalf("not within %s: %s: %s", limit, what, last)
		}
	}
}

// fatalf prints the commands and faults so far and a failure, and ends the simulation's process. Any goroutine may call it.
func (w *world) fatalf(format string, args ...any) {
	fmt.Printf("%s\n%s FAILURE of seed %d: %s\n", w.book.steps(), time.Now().Format(stepTime), w.seed, fmt.Sprintf(format, args...))
	os.Exit(1)
}

// node returns nil if there is no such node.
func (w *world) node(id string) *node {
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id }); i >= 0 {
		return w.nodes[i]
	}
	return nil
}

// end stops all nodes.
func (w *world) end() {
	if w.t.Failed() {
		w.fatalf("see the errors above")
	}
	for _, n := range w.nodes {
		if n.kill(); n.machine != nil {
			n.machine.watchdog.Stop(false)
		}
	}
}

func (w *world) choose(which func(*node) bool) *node {
	fit := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !which(n) })
	if len(fit) == 0 {
		return nil
	}
	return fit[w.rng.IntN(len(fit))]
}

// fault is what injectFaults chooses from. do reports whether it had an effect.
type fault struct {
	name   string
	weight int
	do     func(w *world) bool
}

var faults = []fault{
	{"kill", 4, func(w *world) bool { return w.kill(w.choose((*node).running)) }},
	{"kill leader", 3, func(w *world) bool { return w.kill(w.choose((*node).leads)) }},
	{"stop", 1, func(w *world) bool {
		n := w.choose((*node).running)
		if n != nil {
			n.close()
		}
		return n != nil
	}},
	{"start", 7, func(w *world) bool {
		n := w.choose(func(n *node) bool { return !n.running() && n.hasPower() && !time.Now().Before(n.gone) })
		if n != nil {
			n.start()
		}
		return n != nil
	}},
	{"isolate", 2, func(w *world) bool { w.isolate(pick(w.rng, w.nodes...)); return true }},
	{"isolate leader", 2, func(w *world) bool {
		n := w.choose((*node).leads)
		if n != nil {
			w.isolate(n)
		}
		return n != nil
	}},
	{"partition", 1, func(w *world) bool {
		perm := w.rng.Perm(len(w.nodes))
		var side []string
		for _, i := range perm[:1+w.rng.IntN(len(perm)-1)] {
			side = append(side, w.nodes[i].id)
		}
		w.book.logStep("%v are partitioned from the others", side)
		w.net.Partition(side...)
		return true
	}},
	{"one-way cut", 2, func(w *world) bool {
		perm := w.rng.Perm(len(w.nodes))
		w.book.logStep("%s cannot reach %s", w.nodes[perm[0]].id, w.nodes[perm[1]].id)
		w.net.Cut(w.nodes[perm[0]].id, w.nodes[perm[1]].id)
		return true
	}},
	{"pause", 2, func(w *world) bool { return w.pauseOne((*node).running) }},
	{"pause leader", 3, func(w *world) bool { return w.pauseOne((*node).leads) }},
	{"delay reports", 4, (*world).delayOne},
	{"continue", 5, (*world).resumeOne},
	{"lose a node", 2, (*world).loseOne},
	{"drift", 6, (*world).driftOne},
	{"heal", 5, func(w *world) bool { w.heal(); return true }},
}

func (w *world) isolate(n *node) {
	w.book.logStep("%s is isolated", n.id)
	w.net.Isolate(n.id)
}

func (w *world) heal() {
	w.book.logStep("the network heals")
	w.net.Heal()
}

// recentlyFaulty reports whether faults may still have effects, such as a peer that is not asked for a while after a timeout.
func (w *world) recentlyFaulty() bool {
	return w.faulty.Load() || time.Since(fsm.Time(w.recovered.Load()).Std()) < 45*time.Second
}

func (w *world) kill(n *node) bool {
	if n != nil {
		n.kill()
	}
	return n != nil
}

// injectFaults injects faults for the given duration. The seed determines the faults and their timing; the target also
// depends on which node is the leader.
func (w *world) injectFaults(span time.Duration) {
	w.faulty.Store(true)
	sum := 0
	for _, f := range w.faults {
		sum += f.weight
	}
	began, at := time.Now(), time.Duration(0)
	for {
		w.rng = rand.New(rand.NewPCG(w.seed, 1000+w.drawn))
		w.drawn++
		if at += time.Duration(50+w.rng.IntN(3000)) * time.Millisecond; at > span {
			return
		}
		time.Sleep(time.Until(began.Add(at)))
		which := w.rng.IntN(sum)
		for _, f := range w.faults {
			if which -= f.weight; which < 0 {
				w.book.logEvent("fault: %s after %s", f.name, at)
				if f.do(w) {
					w.tally.count(f.name)
				}
				break
			}
		}
	}
}

// recover ends all faults.
func (w *world) recover() {
	if !w.faulty.Swap(false) {
		return
	}
	w.recovered.Store(int64(fsm.Now()))
	w.heal()
	for _, n := range w.nodes {
		if n.resume(); n.machine != nil {
			n.machine.off = false
		}
		if !n.running() {
			n.start()
		}
	}
}
