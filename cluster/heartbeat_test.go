package cluster

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// A heartbeat that arrives after the transport is closed is dropped. The stores are closed next, and Raft panics if it
// cannot store a term.
func TestNoHeartbeatIsHandledAfterTheTransportHasEnded(t *testing.T) {
	var b heartbeatGate
	handled := 0
	handle := b.guard(func(rpc raft.RPC) {
		handled++
		rpc.Respond(nil, nil)
	})
	answer := make(chan raft.RPCResponse, 1)
	handle(raft.RPC{RespChan: answer})
	if a := <-answer; a.Error != nil || handled != 1 {
		t.Fatalf("answered %v, %d handled", a.Error, handled)
	}
	b.close()
	handle(raft.RPC{RespChan: answer})
	if a := <-answer; !errors.Is(a.Error, raft.ErrTransportShutdown) || handled != 1 {
		t.Errorf("answered %v, %d handled", a.Error, handled)
	}
}
