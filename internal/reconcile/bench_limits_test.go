//go:build bench

package reconcile

import (
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/network"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// largest is a cluster at the supported limits. It has the real state machine and planner, and nodes that succeed in every step.
type largest struct {
	*fsmtest.Log
	t                 *testing.T
	o                 Observation
	services          []fsm.Service
	planning, longest time.Duration // CPU time of all passes, and of the longest
	commands          int
}

func newLargest(t *testing.T, size int) *largest {
	var nodes []fsm.Node
	c := &largest{t: t, o: Observation{Silent: map[string]time.Duration{}, Known: Known{Hosts: map[string]placement.Host{}}}}
	for i := range size {
		id := fmt.Sprintf("n%03d", i)
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":7401", Engine: fsm.EngineDocker})
		c.o.Silent[id], c.o.Hosts[id] = 0, placement.Host{Disk: inventory.Disk{Free: 50 << 30, Total: 100 << 30}}
	}
	c.Log = fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"})
	for _, n := range nodes {
		c.Must(t, fsm.NetworkJoin{Node: n.ID, Identity: fsm.NetworkIdentity{PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)), Bridge: n.ID, MTU: 1500}},
			fsm.NodeDescribe{ID: n.ID, Info: fsm.NodeInfo{Memory: 64 << 30, MilliCPU: 16_000}})
	}
	for i := range 5 {
		s := fsmtest.Service(fmt.Sprint("s", i), fmt.Sprint(i))
		s.Spec.Network.Private, s.Spec.Replicas = true, 1
		c.services = append(c.services, s)
	}
	c.services[0].Routes = []fsm.Route{{}}
	return c
}

// apply ignores rejections, as the leader and the nodes do.
func (c *largest) apply(bodies []fsm.Body) {
	c.commands += len(bodies)
	for some := range slices.Chunk(bodies, 200) {
		var cmds []fsm.Command
		for _, b := range some {
			cmds = append(cmds, fsm.NewCommand(b, "test"))
		}
		c.Append(cmds...)
	}
}

// reports returns what the nodes report for their pending steps and repairs.
func (c *largest) reports() (out []fsm.Body) {
	s := c.State()
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		for _, w := range s.Workloads(d) {
			for _, r := range fsmtest.ServiceReports(w, c.services) {
				if _, has := s.Network().Nodes[r.Node].Endpoint(w.ID); r.Instance != nil && !has {
					out = append(out, fsm.NetworkAttach{Node: r.Node, Deployment: w.ID})
				}
				out = append(out, r)
			}
		}
	}
	for n := range s.Nodes() {
		for r := range s.PendingRepairs(n.ID) {
			if c.o.Silent[n.ID] > 0 {
				continue
			}
			if r.Kind == fsm.RepairPlace {
				out = append(out, fsm.NetworkAttach{Node: n.ID, Deployment: r.Deployment})
			}
			out = append(out, fsm.RepairReport{ID: r.ID, Node: n.ID, Attempt: r.Attempt, Instance: fsm.Instance{Node: n.ID}})
		}
	}
	return out
}

// settle runs full passes until nothing is left to do.
func (c *largest) settle() {
	for range 200 {
		before := cpu(c.t)
		c.o.Now = fsm.Now()
		decisions := Plan(c.State(), c.o)
		took := cpu(c.t) - before
		c.planning, c.longest = c.planning+took, max(c.longest, took)
		c.apply(decisions)
		reports := c.reports()
		if c.apply(reports); len(decisions)+len(reports) == 0 {
			return
		}
	}
	c.t.Fatalf("the cluster does not settle: %+v", Plan(c.State(), c.o))
}

// check returns the fewest and the most containers of a reachable node. Every service must have one there, with an address.
func (c *largest) check(want int) (fewest, most int) {
	s, total, counts := c.State(), 0, map[string]int{}
	for n := range s.Nodes() {
		if c.o.Silent[n.ID] == 0 {
			counts[n.ID] = 0
		}
	}
	for p := range s.Projects("") {
		for _, w := range s.ActiveWorkloads(p) {
			for _, i := range w.Instances {
				if _, has := s.Network().Nodes[i.Node].Endpoint(w.ID); has && c.o.Silent[i.Node] == 0 {
					counts[i.Node]++
					total++
				}
			}
		}
	}
	if total != want {
		c.t.Fatalf("%d of %d services run", total, want)
	}
	all := slices.Collect(maps.Values(counts))
	return slices.Min(all), slices.Max(all)
}

// TestBenchLimits simulates the largest supported cluster: it deploys 10,000 services on 250 nodes, and then loses ten nodes.
func TestBenchLimits(t *testing.T) {
	const nodes, services = 250, 10_000
	c := newLargest(t, nodes)
	began := cpu(t)
	var creates []fsm.Body
	for i := range services / len(c.services) {
		creates = append(creates, fsm.DeploymentCreate{ID: fsm.NewID(), Project: fmt.Sprint("app-", i), Create: true, Spec: fsm.DefaultSpec(),
			Nodes: []string{"n000", "n001", "n002"}, Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + hash(fmt.Sprint(i)), Size: 5, Format: "tar"}})
	}
	c.apply(creates)
	c.settle()
	fewest, most := c.check(services)
	t.Logf("deploying: %d commands, %s of CPU, of which planning %s and its longest pass %s; %d to %d containers per node",
		c.commands, cpu(t)-began, c.planning, c.longest, fewest, most)
	if most > 2*services/nodes {
		t.Errorf("a node has %d containers", most)
	}

	_, idle := measure(t, func() { Plan(c.State(), c.o) })
	_, routing := measure(t, func() { network.PlanFor(c.State(), "n100") })
	before := cpu(t)
	size, err := c.Snapshot().WriteTo(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("idle: a full pass takes %s, a node's network plan %s, and a snapshot of %d MB %s", idle, routing, size>>20, cpu(t)-before)

	began, c.longest = cpu(t), 0
	for i := range 10 {
		c.o.Silent[fmt.Sprintf("n%03d", 5+20*i)] = time.Hour
	}
	c.settle()
	fewest, most = c.check(services)
	t.Logf("replacing ten lost nodes: %s of CPU, longest pass %s; %d to %d containers per node", cpu(t)-began, c.longest, fewest, most)
}
