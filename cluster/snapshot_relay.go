package cluster

import (
	"io"

	"github.com/hashicorp/raft"
)

// After it has installed a snapshot, a follower's log begins after that snapshot. hashicorp/raft then accepts entries that follow the
// snapshot only while the log is empty, so it rejects the retry of a request whose response was lost. The leader falls back to the
// same snapshot. Installing that again deletes the later entries but still counts them, and every further request is rejected too.
// The relay prevents both steps.

// deliver passes a leader's request to Raft. It returns false if the relay is closed.
func (r *relay) deliver(rpc raft.RPC) bool {
	switch args := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if (logPos{args.PrevLogTerm, args.PrevLogEntry}) == r.snapshot { // the logs match there, so Raft need not look for that entry
			matched := *args
			matched.PrevLogTerm, matched.PrevLogEntry = 0, 0
			rpc.Command = &matched
		}
	case *raft.InstallSnapshotRequest:
		return r.install(rpc, args)
	}
	return r.pass(rpc)
}

// install passes a snapshot to Raft and waits for the result, unless the node already has that snapshot.
func (r *relay) install(rpc raft.RPC, args *raft.InstallSnapshotRequest) bool {
	at := logPos{args.LastLogTerm, args.LastLogIndex}
	if at == r.snapshot {
		_, err := io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: args.RPCHeader, Term: args.Term, Success: err == nil}, err)
		return true
	}
	answer := make(chan raft.RPCResponse, 1)
	if !r.pass(raft.RPC{Command: args, Reader: rpc.Reader, RespChan: answer}) {
		return false
	}
	select {
	case a := <-answer:
		if resp, ok := a.Response.(*raft.InstallSnapshotResponse); ok && resp.Success {
			r.snapshot = at
		}
		rpc.Respond(a.Response, a.Error)
		return true
	case <-r.closed:
		return false
	}
}
