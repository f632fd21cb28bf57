package fsm

// Checkpoint makes every node retain the state at its index, so that their state hashes can be compared. It changes
// nothing.
type Checkpoint struct{}

// Kind implements Body.
func (Checkpoint) Kind() Kind { return "checkpoint" }

func init() { register(false, applyCheckpoint, func(Checkpoint) string { return "" }) }

func applyCheckpoint(t *tx, _ Command, _ Checkpoint) (any, error) {
	t.marks = true
	return nil, nil
}
