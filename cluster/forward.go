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
	// maxForwards is the number of command groups (batches of proposals) that a follower may have in flight to the leader:
	// one being committed and the next in transit.
	maxForwards = 2
	// maxResponseSize limits the size of the leader's response.
	maxResponseSize = 8 << 20

	pathPropose      = "/cluster/propose"
	pathReadIndex    = "/cluster/read-index"
	pathStatus       = "/cluster/status"
	pathRemoval      = "/cluster/check-removal"
	pathPeerProgress = "/cluster/traces"

	// headerTerm is a response header of pathPropose. It holds the leader's term after the commit, so the forwarded
	// commands were committed in that term or an earlier one.
	headerTerm = "X-Kontiki-Term"
)

// sendGroup sends the next group of commands to the leader, if a slot is free and the queue is not empty. It reports
// whether it sent one.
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
			c.queue.signal()
		}
		c.forward(leader, group, release)
	})
	return true
}

// forward sends a group to the leader. After a lost or late response the outcome is unknown, so the group is resent
// with the same IDs to the current leader.
//
// An attempt is canceled as soon as the leader changes, because a suspended leader keeps its connections open and never
// responds. Nothing else cancels an attempt early. Otherwise a leader with a slow disk would append each retry as a new
// entry, and each response would arrive after its attempt had been canceled.
func (c *Cluster) forward(leader Member, group []*proposal, release func()) {
	now, _, changed := c.view.current()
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

// post makes one attempt to forward a group.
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
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseSize))
	if err != nil {
		return nil, wrap("read the response from node "+leader.ID, err)
	}
	results, err := fsm.DecodeResults(body)
	if err == nil && len(results) != len(group) {
		err = fmt.Errorf("wrong number of results: got %d, expected %d", len(results), len(group))
	}
	if err != nil {
		return nil, wrap("read the leader's results", err)
	}
	// Without a valid term header, this node learns the commit index from the next entry instead.
	if term, err := strconv.ParseUint(res.Header.Get(headerTerm), 10, 64); err == nil {
		c.transport.relay.committed(commitPoint{term, lastIndex(results)})
	}
	return results, fault.Point("cluster.forward.after")
}

func lastIndex(results []fsm.Result) (index uint64) {
	for _, r := range results {
		index = max(index, r.Index)
	}
	return index
}

// applied waits until this node has applied the writes that it forwarded. The wait is bounded, so that a lagging node
// does not withhold the response: the write is committed, and the result contains the index to wait for.
func (c *Cluster) applied(results []fsm.Result) {
	index := lastIndex(results)
	ctx, cancel := context.WithTimeout(c.life.ctx, c.timing().Hold)
	defer cancel()
	if err := c.cfg.Machine.Wait(ctx, index); err != nil {
		c.log.Warn("this node is lagging behind the leader", "index", index, "applied", c.cfg.Machine.Applied(), "err", err)
	}
}

// tryUntil returns a context for one attempt. It is canceled when the leader changes or the limit has passed.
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

// queryPeer sends a request to a peer and decodes the response; see peer.Client.
func (c *Cluster) queryPeer(ctx context.Context, to Member, path string, out any) error {
	return peer.Client{HTTP: c.cfg.Network.Client()}.Do(ctx, PeerURL(to.ID, to.Addr, ""), peer.Call{Path: path}, out)
}

// retryIn is the delay before retrying an unreachable leader. For reads it doubles up to maxRetryIn. A new leader ends the delay.
const (
	retryIn    = 50 * time.Millisecond
	maxRetryIn = 400 * time.Millisecond
)
