package cluster

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
)

// Status is the Raft status that a node reports to its peers.
type Status struct {
	NodeID    string `json:"node"`
	ClusterID string `json:"cluster"`
	Process   string `json:"process"` // random; changes when the node restarts
	State     string `json:"state"`
	Leader    string `json:"leader"`
	Term      uint64 `json:"term"`
	// Applied is the index of the last applied entry. Last is the index of the last entry in the log.
	Applied uint64 `json:"applied"`
	Last    uint64 `json:"last"`
	// Write is the median duration of a log write. Stalled reports that a write is hanging.
	Write   time.Duration `json:"write"`
	Stalled bool          `json:"stalled,omitempty"`
	NoVote  *NoVote       `json:"no_vote,omitempty"` // nil if the node votes normally
	// Level is the highest feature level that the node's version supports. Version 0.1.0
	// omits it, which means level 1. Ready is how long the node has been continuously ready.
	Level fsm.Level     `json:"level,omitempty"`
	Ready time.Duration `json:"ready,omitempty"`
}

// Handler returns the node-to-node API: POST /cluster/propose, GET /cluster/read-index, GET /cluster/status, GET
// /cluster/check-removal?id= and GET /cluster/traces?of=. The caller must serve it on a listener that admits only nodes
// (Network.HTTP).
func (c *Cluster) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathPropose, c.servePropose)
	mux.HandleFunc("GET "+pathReadIndex, peer.Serve(c.serveReadIndex))
	mux.HandleFunc("GET "+pathStatus, peer.Serve(func(*http.Request) (Status, error) { return c.Status(), nil }))
	mux.HandleFunc("GET "+pathRemoval, peer.Serve(c.serveRemoval))
	mux.HandleFunc("GET "+pathPeerProgress, peer.Serve(c.serveProgress))
	return mux
}

// Status returns this node's status, as served by GET /cluster/status.
func (c *Cluster) Status() Status {
	leader, _, term := c.Leader()
	typical, _ := c.store.writes.quantiles()
	var ready time.Duration
	if c.cfg.Ready != nil {
		ready = c.cfg.Ready()
	}
	return Status{
		Level: fsm.LevelNewest, Ready: ready,
		NodeID: c.cfg.NodeID, ClusterID: c.cfg.ClusterID, Process: c.process, State: c.raft.State().String(), Leader: leader, Term: term,
		Applied: c.cfg.Machine.Applied(), Last: c.raft.LastIndex(), Write: typical, Stalled: c.store.stall.stalled.Load(), NoVote: c.noVote(),
	}
}

// servePropose adds a follower's group to the leader's queue. An error applies to the whole group. If part of it was
// committed, the follower resends it with the same IDs.
func (c *Cluster) servePropose(w http.ResponseWriter, r *http.Request) {
	entry, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 2*maxCommandBytes))
	if err != nil {
		peer.Refuse(w, errs.New(errs.TooLarge, "failed to read the writes forwarded by another node: %w", err))
		return
	}
	commands, err := fsm.DecodeEntry(entry)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	if err := c.leading(); err != nil {
		peer.Refuse(w, err)
		return
	}
	results, err := c.proposeForwarded(r.Context(), commands)
	if err != nil {
		peer.Refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/cbor")
	w.Header().Set(headerTerm, strconv.FormatUint(c.raft.CurrentTerm(), 10)) // the term is read after the commit, so it is never too low
	_, _ = w.Write(fsm.EncodeResults(results))                               // the follower retries if the response is lost
}

func (c *Cluster) proposeForwarded(ctx context.Context, commands [][]byte) ([]fsm.Result, error) {
	group := make([]*proposal, len(commands))
	for i, data := range commands {
		p, err := newProposal(data, true)
		if err != nil {
			return nil, err
		}
		group[i] = p
	}
	if err := c.queue.add(group...); err != nil {
		return nil, err
	}
	results := make([]fsm.Result, len(group))
	for i, p := range group {
		select {
		case o := <-p.done:
			if o.err != nil {
				return nil, o.err
			}
			results[i] = o.result
		case <-ctx.Done(): // the follower gave up and will retry
			return nil, unknownOutcome("the follower disconnected before the results were ready")
		}
	}
	return results, nil
}

// readIndex is the response to pathReadIndex.
type readIndex struct {
	Index uint64 `json:"index,omitempty"`
}

func (c *Cluster) serveReadIndex(r *http.Request) (out readIndex, err error) {
	if err := c.leading(); err != nil {
		return out, err
	}
	if out.Index, err = c.leaderIndex(r.Context(), r.URL.Query().Has("lazy")); err != nil {
		err = errs.New(errs.NotLeader, "failed to get the Raft read index: %w", err)
	}
	return out, err
}

func (c *Cluster) serveRemoval(r *http.Request) (out struct{}, err error) {
	if err := c.leading(); err != nil {
		return out, err
	}
	return out, c.checkRemoval(r.URL.Query().Get("id"))
}

// leading returns nil on the leader, and otherwise a NotLeader error that names the leader.
func (c *Cluster) leading() error {
	if c.IsLeader() {
		return nil
	}
	leader, _, _ := c.view.current()
	return notLeader(c.cfg.NodeID, leader.ID)
}
