package placement

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"kontiki/fsm"
)

// Score rates a node for ranking. Lower is better.
type Score func(*fsm.Node) uint64

// Rank sorts nodes, best first, by the first score in which they differ. The sort is stable.
func Rank(nodes []*fsm.Node, scores ...Score) {
	slices.SortStableFunc(nodes, func(a, b *fsm.Node) int {
		for _, score := range scores {
			if c := cmp.Compare(score(a), score(b)); c != 0 {
				return c
			}
		}
		return 0
	})
}

// Prefer returns a Score that ranks the nodes matching the predicate first.
func Prefer(match func(*fsm.Node) bool) Score {
	return func(n *fsm.Node) uint64 {
		if match(n) {
			return 0
		}
		return 1
	}
}

// In returns a Score that ranks the nodes with these IDs first.
func In(ids []string) Score {
	return Prefer(func(n *fsm.Node) bool { return slices.Contains(ids, n.ID) })
}

// Spread orders nodes differently for each project (rendezvous hashing), so that projects spread evenly and stay in
// place when nodes join or leave. The hash must mix well, because node names often differ only in their last byte.
func Spread(project string) Score {
	return func(n *fsm.Node) uint64 {
		sum := sha256.Sum256([]byte(project + "\x00" + n.ID))
		return binary.BigEndian.Uint64(sum[:])
	}
}

// IDs returns the IDs of the nodes, or nil if there are none, to match the API.
func IDs(nodes []*fsm.Node) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}
