package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/peer"
)

const (
	// maxForwards is how many groups a follower has under way to the leader: while one is being committed there, the
	// next is on the wire.
	maxForwards = 2
	// maxAnswer bounds what is read of the leader's results.
	maxAnswer = 8 << 20

	pathPropose   = "/cluster/propose"
	pathReadIndex = "/cluster/read-index"
	pathStatus    = "/cluster/status"
	pathRemoval   = "/cluster/check-removal"
	pathTraces    = "/cluster/traces"

	// headerTerm says on an answer to pathPropose in which term, at the latest, its results were committed.
	headerTerm = "X-Kontiki-Term"
)

// sendGroup takes the next group and sends it to the leader, when a slot is free and there is something to send.
func (c *Cluster) sendGroup(leader Member, slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
	default:
		return false
	}
	group := c.queue.take()
	if len(group) == 0 {
		<-slots
		return false
	}
	c.life.done.Go(func() {
		release := func() {
			<-slots
			c.queue.mu.Lock()
			defer c.queue.mu.Unlock()
			c.queue.poke()
		}
		c.forward(leader, group, release)
	})
	return true
}

// forward sends a group to the leader. A lost or late answer says nothing about the group's fate, so it is sent again,
// with the same IDs, to whoever leads then. The try is given up at once when another leader is known: one that was
// stopped would keep its connections open and never answer. It is not given up early for anything else: a leader with a
// slow disk would get the group again as a further entry, and each answer would come to a try that is over.
func (c *Cluster) forward(leader Member, group []*proposal, release func()) {
	now, _, changed := c.view.look()
	var results []fsm.Result
	err := errors.New("the leader has changed")
	if now.ID == leader.ID {
		results, err = c.post(leader, group, changed)
	}
	if err != nil {
		c.pause(c.life.ctx, changed, retryIn)
		c.retry(group, err)
		release()
		return
	}
	release()
	c.applied(results)
	deliver(group, results, nil)
}

// post carries out one try.
func (c *Cluster) post(leader Member, group []*proposal, changed <-chan struct{}) ([]fsm.Result, error) {
	if err := fault.Point("cluster.forward.before"); err != nil {
		return nil, err
	}
	data := make([][]byte, len(group))
	for i, p := range group {
		data[i] = p.data
	}
	ctx, cancel := tryUntil(c.life.ctx, changed, c.timing().Hold)
	defer cancel()
	entry := fsm.EncodeEntry(data)
	res, err := peer.Client{HTTP: c.cfg.Network.Client()}.Open(ctx, PeerURL(leader.ID, leader.Addr, ""),
		peer.Call{Method: http.MethodPost, Path: pathPropose, Body: bytes.NewReader(entry), Size: int64(len(entry))})
	if err != nil {
		return nil, err
	}
	defer peer.Discard(res)
	body, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err != nil {
		return nil, wrap("read the answer of node "+leader.ID, err)
	}
	results, err := fsm.DecodeResults(body)
	if err == nil && len(results) != len(group) {
		err = fmt.Errorf("%d results for %d commands", len(results), len(group))
	}
	if err != nil {
		return nil, wrap("read the leader's results", err)
	}
	if term, err := strconv.ParseUint(res.Header.Get(headerTerm), 10, 64); err == nil { // else the next entry tells
		c.transport.relay.committed(commitment{term, lastIndex(results)})
	}
	return results, fault.Point("cluster.forward.after")
}

func lastIndex(results []fsm.Result) (index uint64) {
	for _, r := range results {
		index = max(index, r.Index)
	}
	return index
}

// applied waits until this node shows what has been written through it. A node that cannot keep up does not keep the
// writer from its answer: the write is committed, and the index in the result says what to wait for.
func (c *Cluster) applied(results []fsm.Result) {
	index := lastIndex(results)
	ctx, cancel := context.WithTimeout(c.life.ctx, c.timing().Hold)
	defer cancel()
	if err := c.cfg.Machine.Wait(ctx, index); err != nil {
		c.log.Warn("this node does not keep up with the leader", "index", index, "applied", c.cfg.Machine.Applied(), "err", err)
	}
}

// tryUntil gives a context for one try: it ends when the leader changes, or its time is up.
func tryUntil(parent context.Context, changed <-chan struct{}, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(parent, limit)
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// ask puts a question to a peer and reads its answer; see peer.Client.
func (c *Cluster) ask(ctx context.Context, to Member, path string, out any) error {
	return peer.Client{HTTP: c.cfg.Network.Client()}.Ask(ctx, PeerURL(to.ID, to.Addr, ""), peer.Call{Path: path}, out)
}

// retryIn is how long to leave a leader alone that could not be reached.
const retryIn = 50 * time.Millisecond
