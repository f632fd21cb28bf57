package statecheck

import (
	"maps"
	"slices"
	"sync"

	"kontiki/api"
)

// results holds the leader's results of the state comparison.
type results struct {
	mu    sync.Mutex
	check api.StateCheck
	// unverified are the members that had no vote when this node became leader. An earlier leader may have demoted them
	// for diverging, so they get no vote until their state is verified.
	unverified map[string]bool
}

// Result returns the result of the last comparison.
func (s *results) Result() *api.StateCheck {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.check
	out.Differ, out.Replaced = maps.Clone(out.Differ), maps.Clone(out.Replaced)
	return &out
}

func (s *results) change(f func(*api.StateCheck)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.check)
}

// Reset resets the results. It is called with the non-voters when this node becomes leader, and with nil when it steps
// down.
func (s *results) Reset(nonVoters []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.check, s.unverified = api.StateCheck{}, map[string]bool{}
	for _, id := range nonVoters {
		s.unverified[id] = true
	}
}

// verify marks the members with the majority's hash as verified, and returns the unverified members that did not respond.
func (s *results) verify(hashes map[string]string, majority string) (unreachable []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.unverified {
		switch hashes[id] {
		case "":
			unreachable = append(unreachable, id)
		case majority:
			delete(s.unverified, id)
		}
	}
	return unreachable
}

// Excluded reports whether a node must not vote because it is resyncing, has diverged again after a resync, or is not
// verified yet.
func (s *results) Excluded(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	what := s.check.Differ[id]
	return s.unverified[id] || what == api.StateReplacing || what == api.StateAgain
}

// verdict is the result of comparing the hashes at one index.
type verdict struct {
	majority string   // the hash that a majority of the voters has; "" if none
	differ   []string // nodes with another hash, sorted
	split    bool     // the voters disagree and no hash has a majority
}

// compare compares the hashes. A node without a hash did not respond and is ignored.
func compare(voters []string, hashes map[string]string) verdict {
	var v verdict
	count := map[string]int{}
	for _, id := range voters {
		if h := hashes[id]; h != "" {
			count[h]++
		}
	}
	for h, n := range count {
		if n > len(voters)/2 {
			v.majority = h
		}
	}
	v.split = v.majority == "" && len(count) > 1
	for id, h := range hashes {
		if v.majority != "" && h != v.majority {
			v.differ = append(v.differ, id)
		}
	}
	slices.Sort(v.differ)
	return v
}

// Exclude keeps a node that diverged again after a resync from voting, until its state matches the majority's.
func (s *results) Exclude(id string) {
	s.change(func(check *api.StateCheck) { check.Differ[id] = api.StateAgain })
}
