package node

import (
	"context"
	"slices"
	"strings"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
)

// A recovery is safe only if the quorum is permanently lost. Otherwise there would be two clusters with the same ID,
// projects and keys, so the other nodes are queried first.

// Survivor is another node of the cluster that is still running.
type Survivor struct {
	Node   string `json:"node"`
	Index  uint64 `json:"index"` // of the last entry of its log
	leader string // the leader that it follows
}

// survivors queries all members concurrently and returns those that respond in time. It fails if one of them rejects
// this node, or if another process runs as this node.
func (v visitor) survivors(ctx context.Context, s *fsm.State) ([]Survivor, error) {
	type answer struct {
		said cluster.Status
		err  error
	}
	answers, asked := make(chan answer), 0
	for n := range s.Nodes() {
		asked++
		go func() {
			var a answer
			err := v.ask(ctx, cluster.Member{ID: n.ID, Addr: n.ClusterAddr}, "/cluster/status", &a.said)
			switch {
			case err == nil && n.ID == v.id.NodeID:
				a.err = duplicateNodeError(n.ID, n.ClusterAddr)
			case err != nil:
				a.err = v.disowned(n.ID, err)
			}
			answers <- a
		}()
	}
	running := []Survivor{}
	var refused error
	for range asked {
		a := <-answers
		if a.err != nil {
			refused = a.err
		} else if a.said.NodeID != "" {
			running = append(running, Survivor{a.said.NodeID, a.said.Last, a.said.Leader})
		}
	}
	slices.SortFunc(running, func(a, b Survivor) int { return strings.Compare(a.Node, b.Node) })
	return running, refused
}

// disowned returns an error if err shows that the other node is running and rejects this one, and otherwise nil.
func (v visitor) disowned(node string, err error) error {
	code, why := errs.CodeOf(err), "rejects its certificate"
	switch {
	case code == errs.RemovedPeer:
		why = "reports that it was removed"
	case code == errs.Unauthorized, refusesCertificate(err):
	default:
		return nil
	}
	return errs.New(errs.RemovedPeer, "the cluster has continued without node %q: node %q is running and %s", v.id.NodeID, node, why).
		WithHint("join it under a new ID, on an empty data directory: kontiki join; to abandon node %s instead, stop that node first", node)
}

// refuseMajority returns an error if the running nodes have a leader, or could elect one once this node starts. members
// is the Raft configuration in this node's log.
func refuseMajority(self string, members []cluster.Member, running []Survivor, start string) error {
	var names []string
	leader := ""
	for _, s := range running {
		names = append(names, s.Node)
		if s.leader != "" && s.leader != self { // this node may have stopped only a moment ago
			leader = s.leader
		}
	}
	who := strings.Join(names, ", ")
	if leader != "" {
		e := errs.New(errs.Conflict, "the majority is not lost: node %s is the leader, and these nodes are running: %s", leader, who)
		if len(members) == 1 { // it would elect itself
			return e.WithHint("a recovery of this node was interrupted, so do not start it: on one of those nodes, run kontiki peers remove %s; then join again under a new ID, on an empty data directory", self)
		}
		return e.WithHint("start this node to let it catch up: %s; or remove it permanently, on one of those nodes: kontiki peers remove %s", start, self)
	}
	voters, present, others := 0, 0, 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if slices.Contains(names, m.ID) {
			others++
		}
		if m.ID == self || slices.Contains(names, m.ID) {
			present++
		}
	}
	if others == 0 || present <= voters/2 {
		return nil
	}
	return errs.New(errs.Conflict, "the majority is not lost: with this node, %d of the %d voters are available, and these nodes are running: %s", present, voters, who).
		WithHint("start this node: %s; if there is still no leader, kontiki status shows why", start)
}
