package failover_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/failover/failovertest"
)

var seeds = flag.Uint64("seeds", 0, "the number of seeds to explore")

// flaw weakens the protocol from outside.
type flaw string

const (
	asynchronous flaw = "asynchronous commits"
	noFencing    flaw = "no fencing"
	oneReport    flaw = "promotion with one report"
	received     flaw = "comparing received positions"
	noTimelines  flaw = "ignoring timelines"
)

var nodes = []string{"n1", "n2", "n3"}

// world runs the real state machine and decisions against the model.
type world struct {
	*rand.Rand
	flaw flaw
	log  *fsmtest.Log
	db   *failovertest.Database
	now  time.Time

	servers map[string]*failovertest.Server // by member; replaced members keep running until their nodes notice
	running map[string]string               // the member on each node
	cut     map[[2]string]bool              // pairs of nodes; a node paired with itself is cut off from the leader

	monitor    *failover.Monitor
	newLeaders bool
	wishes     failover.Wishes
	replace    string
	messages   []func() // orders, reports and commands on their way
	calm       bool     // no more faults or delays

	emptied string // the last member whose volume was lost
	trace   []string
	applied map[fsm.Kind]int
}

func newWorld(t *testing.T, seed uint64, f flaw) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), flaw: f, now: time.Unix(1, 0), monitor: &failover.Monitor{}, newLeaders: seed%3 == 0,
		servers: map[string]*failovertest.Server{}, running: map[string]string{}, cut: map[[2]string]bool{}, applied: map[fsm.Kind]int{}}
	w.db = &failovertest.Database{Dial: func(from *failovertest.Server, node string) *failovertest.Server {
		for _, n := range nodes {
			if w.on(n) == from && !w.cut[[2]string{min(n, node), max(n, node)}] {
				return w.on(node)
			}
		}
		return nil
	}}
	var members []fsm.Node
	for _, n := range nodes {
		members = append(members, fsm.Node{ID: n, ClusterAddr: n + ":7401", Engine: fsm.EngineDocker})
	}
	w.log = fsmtest.New(t, fsm.DefaultSettings(), members...)
	w.log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "shop"},
		fsm.DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "data", Node: "n1", Secret: fsm.Sealed{Key: "k", Box: make([]byte, 64)}})
	return w
}

func (w *world) group() *fsm.DatabaseGroup           { return w.log.State().DatabaseGroup("shop", "db") }
func (w *world) on(node string) *failovertest.Server { return w.servers[w.running[node]] }
func (w *world) node() string                        { return nodes[w.IntN(len(nodes))] }

// send delivers a message now, later, twice or never.
func (w *world) send(deliver func()) {
	n := w.IntN(20)
	if n < 2 && !w.calm {
		w.messages = append(w.messages, deliver)
	}
	if n > 0 || w.calm {
		deliver()
	}
}

func (w *world) propose(b fsm.Body) {
	if err := w.log.Try(b); err == nil {
		w.applied[b.Kind()]++
		w.trace = append(w.trace, fmt.Sprintf("%T%+v", b, b))
	}
}

// poll is one exchange between a node and its supervisor.
func (w *world) poll(node string) {
	g := w.group()
	m := g.MemberOn(node)
	if m == nil || w.cut[[2]string{node, node}] {
		return
	}
	if w.running[node] != m.Name {
		if old := w.on(node); old != nil {
			old.Kill()
		}
		w.running[node], w.servers[m.Name] = m.Name, w.db.NewServer()
	}
	s := w.on(node)
	w.send(func() {
		if !s.Up() {
			return
		}
		var r failover.Report
		if w.flaw == noFencing && g.Phase == fsm.GroupFencing {
			r = failover.Report{Group: g.ID, Member: m.Name, Epoch: g.Epoch, Fenced: s.Position().Timeline != 0, Position: s.Position()}
		} else {
			r = s.Order(failover.OrderFor(g, *m, g.Member(g.Primary).Node, "secret"))
		}
		switch {
		case g.Phase != fsm.GroupFencing || !r.Fenced:
		case w.flaw == received && r.Position.Timeline == m.Position.Timeline && m.Name != g.Primary:
			r.Position.LSN = max(s.Received(), m.Position.LSN)
		case w.flaw == noTimelines:
			r.Position.Timeline = g.Epoch - 1
		}
		w.send(func() { w.lead(node, r) })
	})
}

func (w *world) lead(node string, r failover.Report) {
	g := w.group()
	w.monitor.Observe(g, node, r, w.now)
	if w.flaw == oneReport && g.Phase == fsm.GroupFencing && r.Fenced {
		for _, m := range g.Members {
			if _, responds := w.monitor.Report(g, m, w.now); !responds {
				r.Member = m.Name
				w.monitor.Observe(g, m.Node, r, w.now)
			}
		}
	}
	w.wishes.Join = nil
	for _, n := range nodes {
		if m := g.MemberOn(n); m == nil {
			w.wishes.Join = append(w.wishes.Join, failover.Join{Node: n})
		} else if m.State == fsm.MemberDiscarded || m.Name == w.replace {
			w.wishes.Join = append(w.wishes.Join, failover.Join{Replaces: m.Name, Node: n, Generation: m.Generation + 1})
		}
	}
	if b := w.monitor.Decide(g, w.wishes, w.now); b != nil {
		if w.send(func() { w.propose(b) }); w.newLeaders && !w.calm {
			w.monitor = &failover.Monitor{}
		}
	}
}

func (w *world) fault() {
	node, other, g := w.node(), w.node(), w.group()
	s := w.on(node)
	if s == nil {
		return
	}
	kind := w.IntN(24)
	w.trace = append(w.trace, fmt.Sprint("fault ", kind, " ", node, " ", other))
	switch kind {
	case 0, 1, 2:
		s.Kill()
	case 3, 4:
		s.Kill()
		s.Start()
	case 5:
		s.KillPostgres()
	case 6, 7, 8, 9, 10:
		w.cut[[2]string{min(node, other), max(node, other)}] = true
	case 11, 12, 13:
		w.propose(fsm.DatabaseAdvance{Group: g.Ref(), From: fsm.GroupServing}) // no backoff
		w.propose(fsm.DatabaseFence{Group: g.Ref(), Reason: "false alarm"})
	case 14:
		w.monitor = &failover.Monitor{}
	case 15:
		w.wishes.Leave = []string{node}[:w.IntN(2)]
	case 16:
		w.replace = w.running[node]
	case 17: // the group tolerates the loss of a volume only while it is complete
		if g.Eligible() == 3 && g.Phase == fsm.GroupServing && g.Member(w.emptied) == nil && w.Bool(4) {
			s.LoseData()
			w.emptied, w.replace = w.running[node], ""
		}
	case 18, 19:
		clear(w.cut)
	default:
		w.startAll(2)
	}
}

// Bool returns true once in n times.
func (w *world) Bool(n int) bool { return w.IntN(n) == 0 }

func (w *world) startAll(oneIn int) {
	for _, n := range nodes {
		if s := w.on(n); s != nil && w.Bool(oneIn) {
			s.Start()
		}
	}
}

func (w *world) step() {
	w.now = w.now.Add(time.Duration(w.IntN(80)) * time.Millisecond)
	node := w.node()
	switch s, n := w.on(node), w.IntN(100); {
	case n < 25 || s == nil:
		w.poll(node)
	case n < 65:
		s.Step(w.now, 1+w.IntN(200))
	case n < 80:
		s.Receive(1 + w.IntN(10))
	case n < 96:
		s.Write(w.flaw == asynchronous)
	case n < 98 && len(w.messages) > 0:
		i := w.IntN(len(w.messages))
		deliver := w.messages[i]
		w.messages = slices.Delete(w.messages, i, i+1)
		deliver()
	case n >= 98 && !w.calm:
		w.fault()
	}
}

// check returns an error unless the member that was chosen last has every acknowledged commit.
func (w *world) check(checked *int, chosen *string) error {
	g, all := w.group(), w.db.Acknowledged()
	if g.Primary != *chosen {
		*checked, *chosen = 0, g.Primary
	}
	for ; *checked < len(all) && g.Primary != w.emptied; *checked++ {
		if c := all[*checked]; !w.servers[g.Primary].Has(c) {
			return lostCommit{fmt.Errorf("the primary %s lacks the acknowledged commit %+v", g.Primary, c)}
		}
	}
	return nil
}

type lostCommit struct{ error }

// explore runs faults for a while, and then requires the group to recover.
func (w *world) explore() error {
	var checked int
	var chosen string
	for range 5000 {
		w.step()
		if err := w.check(&checked, &chosen); err != nil {
			return err
		}
	}
	w.calm, w.wishes.Leave = true, nil
	clear(w.cut)
	w.startAll(1)
	before := len(w.db.Acknowledged())
	for range 200_000 {
		w.step()
		if err := w.check(&checked, &chosen); err != nil {
			return err
		}
		if g := w.group(); g.Phase == fsm.GroupServing && g.Eligible() == 3 && g.Member(w.emptied) == nil && len(w.db.Acknowledged()) > before+20 {
			checked = 0
			return w.check(&checked, &chosen)
		}
	}
	// With the primary's volume lost and another member not eligible, only an operator can continue.
	if g := w.group(); g.Primary == w.emptied && g.Eligible() < 3 || g.Member(w.emptied) != nil && g.Eligible() < 3 && g.Phase == fsm.GroupFencing {
		return w.acceptLoss()
	}
	return fmt.Errorf("the group does not recover")
}

func (w *world) acceptLoss() error {
	b, err := w.monitor.AcceptLoss(w.group(), w.now)
	if err != nil {
		return err
	}
	w.propose(b)
	for range 200_000 {
		if w.step(); w.group().Phase == fsm.GroupServing && w.group().Eligible() == 3 {
			return nil
		}
	}
	return fmt.Errorf("the group does not recover after the loss was accepted")
}

func (w *world) describe() string {
	text := strings.Join(w.trace[max(len(w.trace)-25, 0):], "\n") + fmt.Sprintf("\n%+v", *w.group())
	for _, n := range nodes {
		text += fmt.Sprintf("\n%s: %v", n, w.on(n))
	}
	return text
}

func TestNoAcknowledgedCommitIsLost(t *testing.T) {
	applied, commits, n := map[fsm.Kind]int{}, 0, max(*seeds, testtier.Size[uint64](30, 300))
	for seed := range n {
		w := newWorld(t, seed, "")
		if err := w.explore(); err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, w.describe())
		}
		commits += len(w.db.Acknowledged())
		for kind, count := range w.applied {
			applied[kind] += count
		}
	}
	t.Logf("%d seeds, %d acknowledged commits, %v", n, commits, applied)
	for _, b := range []fsm.Body{fsm.DatabasePromote{}, fsm.DatabaseSuspend{}, fsm.DatabaseJoin{}, fsm.DatabaseSwitchover{}} {
		if applied[b.Kind()] < int(n)/2 {
			t.Errorf("%s is rare: the exploration is too shallow", b.Kind())
		}
	}
}

func TestWeakenedProtocolsLoseCommits(t *testing.T) {
	for _, f := range []flaw{asynchronous, noFencing, oneReport, received, noTimelines} {
		t.Run(string(f), func(t *testing.T) {
			for seed := range uint64(1000) {
				if _, lost := newWorld(t, seed, f).explore().(lostCommit); lost {
					t.Logf("seed %d loses a commit", seed)
					return
				}
			}
			t.Error("no commit was lost")
		})
	}
}
