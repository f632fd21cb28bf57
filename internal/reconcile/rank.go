package reconcile

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"kontiki/fsm"
)

// Mark is what tells nodes apart in a choice: the less, the better.
type Mark func(*fsm.Node) uint64

// Rank sorts nodes, best first. The first mark in which two differ decides between them; without one they stay as they are.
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

// Prefer marks the nodes for which so holds as better.
func Prefer(so func(*fsm.Node) bool) Mark {
	return func(n *fsm.Node) uint64 {
		if so(n) {
			return 0
		}
		return 1
	}
}

// In marks the nodes with these IDs as better.
func In(ids []string) Mark {
	return Prefer(func(n *fsm.Node) bool { return slices.Contains(ids, n.ID) })
}

// turnOf orders nodes differently for each project (rendezvous hashing), so that projects spread evenly and stay where
// they are when nodes come and go. It takes a hash that mixes well: node names often differ in their last byte only.
func turnOf(project string) Mark {
	return func(n *fsm.Node) uint64 {
		sum := sha256.Sum256([]byte(project + "\x00" + n.ID))
		return binary.BigEndian.Uint64(sum[:])
	}
}

// idsOf gives nil for none, as the API does.
func idsOf(nodes []*fsm.Node) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}
