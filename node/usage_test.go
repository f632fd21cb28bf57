package node

import (
	"errors"
	"testing"
)

// Every node reports its resource usage to every other node.
func TestUsageOfAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := group(t, 2)
	for _, of := range nodes {
		await(t, "node "+of.ID()+" is measured", func() error {
			got, err := nodes[0].usageOf(t.Context(), of.ID(), "")
			if err == nil && (len(got.Nodes) != 1 || got.Nodes[0].Node != of.ID() || got.Nodes[0].Memory.Now == nil || got.Nodes[0].Cores == 0) {
				err = errors.New("no usage is reported")
			}
			return err
		})
	}
	await(t, "the leader to report the start of its term", func() error {
		s, err := nodes[1].leader.Status(t.Context())
		if err == nil && s.Since == 0 {
			err = errors.New("Since is not set")
		}
		return err
	})
}
