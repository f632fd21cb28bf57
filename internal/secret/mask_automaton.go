package secret

import (
	"maps"
	"slices"
)

// automaton finds any number of needles in one pass over the text (Aho-Corasick). Its nodes are the prefixes of the
// needles. Children are stored as linked lists, because nearly every node has only one and a table would cost 1 KiB per
// byte of every value.
type automaton struct {
	nodes []trieNode
	first [256]int32 // the root's children
}

type trieNode struct {
	child   int32 // the first child
	sibling int32 // the next child of the same parent
	failure int32 // the node for the longest proper suffix that is also a prefix
	match   int32 // length of the longest needle that ends here, or 0
	label   byte
}

func newAutomaton(needles map[string]bool) *automaton {
	a := &automaton{nodes: make([]trieNode, 1)}
	for _, needle := range slices.Sorted(maps.Keys(needles)) {
		a.insert(needle)
	}
	a.link()
	return a
}

func (a *automaton) insert(needle string) {
	at := int32(0)
	for i := range len(needle) {
		next := a.childOf(at, needle[i])
		if next == 0 {
			next = int32(len(a.nodes))
			a.nodes = append(a.nodes, trieNode{label: needle[i]})
			if at == 0 {
				a.first[needle[i]] = next
			} else {
				a.nodes[next].sibling, a.nodes[at].child = a.nodes[at].child, next
			}
		}
		at = next
	}
	a.nodes[at].match = int32(len(needle))
}

// link computes the failure links breadth-first, because each depends on those of shorter prefixes.
func (a *automaton) link() {
	queue := make([]int32, 0, len(a.nodes))
	for _, n := range a.first {
		if n != 0 {
			queue = append(queue, n)
		}
	}
	for i := 0; i < len(queue); i++ {
		node := &a.nodes[queue[i]]
		node.match = max(node.match, a.nodes[node.failure].match)
		for c := node.child; c != 0; c = a.nodes[c].sibling {
			a.nodes[c].failure = a.step(node.failure, a.nodes[c].label)
			queue = append(queue, c)
		}
	}
}

func (a *automaton) childOf(at int32, label byte) int32 {
	if at == 0 {
		return a.first[label]
	}
	for c := a.nodes[at].child; c != 0; c = a.nodes[c].sibling {
		if a.nodes[c].label == label {
			return c
		}
	}
	return 0
}

// step returns the next node after reading b.
func (a *automaton) step(at int32, b byte) int32 {
	for {
		if next := a.childOf(at, b); next != 0 {
			return next
		}
		if at == 0 {
			return 0
		}
		at = a.nodes[at].failure
	}
}
