package node

import (
	"fmt"
	"testing"

	"kontiki/fsm"
)

// A node uses the committed timeout tier, also after a restart.
func TestNodeUsesTheCommittedTimeoutTier(t *testing.T) {
	t.Parallel()
	cfg, _ := initNode(t, "n1")
	n := start(t, cfg)
	if r, err := n.cluster.Propose(t.Context(), fsm.NewCommand(fsm.ClusterTiming{Step: 2}, "test")); err != nil || r.Err != nil {
		t.Fatal(r.Err, err)
	}
	for range 2 {
		await(t, "the longest timings", func() error {
			if step := n.cluster.Stats().Step; step != 2 {
				return fmt.Errorf("step %d", step)
			}
			return nil
		})
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		n = start(t, cfg)
	}
}
