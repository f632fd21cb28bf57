package fsm

// FenceLift records in the audit log that an operator lifted the fence, which blocks changes to a cluster that a recovered
// copy may have replaced. The fence itself is not part of the replicated state.
type FenceLift struct{}

// Kind implements Body.
func (FenceLift) Kind() Kind { return "fence.lift" }

// FenceForget records in the audit log that an operator stopped the monitoring of a node that was removed during a cluster
// recovery.
type FenceForget struct {
	Node string `cbor:"node"`
}

// Kind implements Body.
func (FenceForget) Kind() Kind { return "fence.forget" }

func init() {
	registerAt(Level8, true, func(*tx, Command, FenceLift) (any, error) { return nil, nil }, func(FenceLift) string { return "" })
	registerAt(Level8, true, func(*tx, Command, FenceForget) (any, error) { return nil, nil }, func(b FenceForget) string { return clip(b.Node) })
}
