package reconcile

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"kontiki/fsm"
)

// Mark scores a node for ranking. Lower is better.
type Mark func(*fsm.Node) uint64

// Rank sorts nodes, best first, by the first mark in which they differ. The sort is stable.
func Rank(nodes []*fsm.Node, marks ...Mark) {
	slices.SortStableFunc(nodes, func(a, b *fsm.Node) int {
		for _, mark := range marks {
			if c := cmp.Compare(mark(a), mark(b)); c != 0 {
				return c
			}
		}
		return 0
	})
}

// Prefer returns a Mark that ranks the nodes matching the predicate first.
func Prefer(so func(*fsm.Node) bool) Mark {
	return func(n *fsm.Node) uint64 {
		if so(n) {
			return 0
		}
		return 1
	}
}

// In returns a Mark that ranks the nodes with these IDs first.
func In(ids []string) Mark {
	return Prefer(func(n *fsm.Node) bool { return slices.Contains(ids, n.ID) })
}

// turnOf orders nodes differently for each project (rendezvous hashing), so that projects spread evenly and stay in
// place when nodes join or leave. The hash must mix well, because node names often differ only in their last byte.
func turnOf(project string) Mark {
	return func(n *fsm.Node) uint64 {
		sum := sha256.Sum256([]byte(project + "\x00" + n.ID))
		return binary.BigEndian.Uint64(sum[:])
	}
}

// idsOf returns the IDs of the nodes, or nil if there are none, as the API does.
func idsOf(nodes []*fsm.Node) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}
