package member

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/peer"
)

// A recovery is safe only if the quorum is permanently lost. Otherwise it would result in two clusters with the same
// ID, projects and keys. The functions in this file therefore query the other nodes first.

// SurveyTimeout is how long Survivors waits for a node. It is long, because an overloaded node that misses it is removed with its
// data. The client's connection timeout must not be shorter.
const SurveyTimeout = 10 * time.Second

// Survivor is another node of the cluster that is still running.
type Survivor struct {
	Node   string `json:"node"`
	Index  uint64 `json:"index"` // index of its last log entry
	leader string // the leader that it follows
}

// Survivors queries all members concurrently and returns those that respond in time. It fails if one of them rejects
// this node, if another process runs as this node, or if ctx is done, because a cancelled request does not show that a node is down.
func Survivors(ctx context.Context, client peer.Client, self string, s *fsm.State) ([]Survivor, error) {
	type response struct {
		status cluster.Status
		err    error
	}
	responses, sent := make(chan response), 0
	for n := range s.Nodes() {
		sent++
		go func() {
			var r response
			err := client.Do(ctx, peer.URL(n.ID, n.ClusterAddr), peer.Call{Path: "/cluster/status", Within: SurveyTimeout}, &r.status)
			switch {
			case err == nil && n.ID == self:
				r.err = duplicateNodeError(n.ID, n.ClusterAddr)
			case err != nil:
				r.err = rejection(self, n.ID, err)
			}
			responses <- r
		}()
	}
	running := []Survivor{}
	var rejected error
	for range sent {
		r := <-responses
		if r.err != nil {
			rejected = r.err
		} else if r.status.NodeID != "" {
			running = append(running, Survivor{r.status.NodeID, r.status.Last, r.status.Leader})
		}
	}
	slices.SortFunc(running, func(a, b Survivor) int { return strings.Compare(a.Node, b.Node) })
	return running, cmp.Or(ctx.Err(), rejected)
}

// rejection returns an error if err shows that the other node is running and rejects this one, and otherwise nil.
func rejection(self, node string, err error) error {
	code, why := errs.CodeOf(err), "rejects this node's certificate"
	switch {
	case code == errs.RemovedPeer:
		why = "reports that this node was removed"
	case code == errs.Unauthorized, rejectsCertificate(err):
	default:
		return nil
	}
	return errs.New(errs.RemovedPeer, "cannot recover the cluster on node %q: node %q is still running and %s", self, node, why).
		WithHint("to recover the cluster on this node, stop node %s first. To rejoin the running cluster instead, run kontiki join with a new node ID and an empty data directory", node)
}

// CheckQuorumLost returns an error if the running nodes have a leader, or could elect one once this node starts. members
// is the Raft configuration in this node's log, and start is the command that starts this node, for hints.
func CheckQuorumLost(self string, members []cluster.Member, running []Survivor, start string) error {
	var names []string
	leader := ""
	for _, s := range running {
		names = append(names, s.Node)
		if s.leader != "" && s.leader != self { // ignore reports that this node leads: it may have stopped only a moment ago
			leader = s.leader
		}
	}
	list := strings.Join(names, ", ")
	if leader != "" {
		e := errs.New(errs.Conflict, "the cluster still has quorum (leader: %s, running nodes: %s)", leader, list)
		if len(members) == 1 { // this node is its own only voter, so it would elect itself
			return e.WithHint("do not start this node, because its recovery was interrupted. Run kontiki peers remove %s on a running node, then rejoin with a new node ID and an empty data directory", self)
		}
		return e.WithHint("start this node so that it can catch up: %s. To remove it permanently instead, run on another node: kontiki peers remove %s", start, self)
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
	return errs.New(errs.Conflict, "the cluster still has quorum: %d of %d voters are available, including this node (running nodes: %s)", present, voters, list).
		WithHint("start this node: %s. If no leader is elected, run kontiki status to see why", start)
}

// Followers returns the IDs of the running nodes, and an error unless all of them can follow a node with the given log.
func Followers(ctx context.Context, client peer.Client, s *fsm.State, log cluster.Inspection, running []Survivor) (ids []string, err error) {
	if !s.Has(feature.SlowHeartbeats) {
		return nil, errs.New(errs.Conflict, "cannot keep the running nodes: the cluster has not finished its upgrade to version 0.4.0").WithHint("omit --keep-running")
	}
	for _, other := range running {
		n := s.Node(other.Node)
		if n == nil {
			continue // another node has taken over a member's address
		}
		switch covered, err := log.Covers(ctx, client, peer.URL(n.ID, n.ClusterAddr)); {
		case err != nil:
			return nil, errs.New(errs.Unavailable, "failed to compare the log with that of node %q: %w", n.ID, err).WithHint("retry, or stop that node to have it removed")
		case !covered:
			return nil, errs.New(errs.Conflict, "cannot keep node %q: it has more recent data than this node", n.ID).
				WithHint("start this node, then stop %s and run kontiki recover --keep-running there", n.ID)
		}
		ids = append(ids, n.ID)
	}
	return ids, nil
}
