package fsm

// FenceLift records in the audit log that an operator lifted the fence on this cluster. The fence itself is not part of the state.
type FenceLift struct{}

// Kind implements Body.
func (FenceLift) Kind() Kind { return "fence.lift" }

// FenceForget records in the audit log that an operator stopped monitoring a node that a recovery removed.
type FenceForget struct {
	Node string `cbor:"node"`
}

// Kind implements Body.
func (FenceForget) Kind() Kind { return "fence.forget" }

func init() {
	registerAt(Level8, true, func(*tx, Command, FenceLift) (any, error) { return nil, nil }, func(FenceLift) string { return "" })
	registerAt(Level8, true, func(*tx, Command, FenceForget) (any, error) { return nil, nil }, func(b FenceForget) string { return clip(b.Node) })
}
