package soak

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"
)

// instant is a time in Unix milliseconds, like fsm.Time. The test and the nodes share a clock.
type instant int64

func now() instant { return instant(time.Now().UnixMilli()) }

func (i instant) String() string { return time.UnixMilli(int64(i)).UTC().Format("15:04:05.000") }

// write is a record that an application has acknowledged.
type write struct {
	id          int
	sent, acked instant
	instance    string // the process that has stored it
	through     string // the node that received the request
}

type records map[int]bool

func (r records) common(other records) records {
	both := maps.Clone(r)
	maps.DeleteFunc(both, func(id int, _ bool) bool { return !other[id] })
	return both
}

// period is a part of a store's history, which lasts until one that was added later begins. The store has the records
// in base, and all writes that were acknowledged during the period, unless its data is being replaced.
type period struct {
	from      instant
	base      records
	replacing bool
}

// store is the model of the data in one volume. It knows only what the application has acknowledged, and which losses a
// plan or a notification has named.
type store struct {
	application, name string

	mu      sync.Mutex
	writes  []write // in the order of their acknowledgements
	history []period
	absent  records // writes that must not be present, because they were lost or the user has discarded them
}

func (s *store) String() string { return s.application + "/" + s.name }

func (s *store) acknowledge(w write) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = append(s.writes, w)
}

// matching returns the writes for which f is true.
func (s *store) matching(f func(write) bool) records {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := records{}
	for _, w := range s.writes {
		if f(w) {
			found[w.id] = true
		}
	}
	return found
}

// at returns the records that the store must have had at an instant.
func (s *store) at(t instant) records {
	var current period
	for _, p := range s.history {
		if p.from <= t {
			current = p
		}
	}
	ids := s.matching(func(w write) bool { return !current.replacing && w.acked >= current.from && w.acked < t })
	maps.Copy(ids, current.base)
	return ids
}

// replace records that the data was replaced with ids at some point between two instants.
func (s *store) replace(ids records, began, ended instant) {
	s.history = append(s.history, period{began, ids.common(s.at(began)).common(s.at(ended)), true}, period{ended, ids, false})
}

// restore records a restore that ran from began to ended. Its snapshot, backup or export was created between earliest and latest.
func (s *store) restore(earliest, latest, began, ended instant) {
	s.replace(s.at(earliest), began, ended)
	s.absent = s.matching(func(w write) bool { return w.sent > latest && w.acked < began })
}

// discard records that the data was deleted.
func (s *store) discard(began, ended instant) { s.restore(0, 0, began, ended) }

// failOver records a failover that ran from began to ended, whose notification says that the writes after an instant were lost.
func (s *store) failOver(after, began, ended, current instant) {
	kept := s.at(current).common(s.matching(func(w write) bool { return w.acked < after || w.acked > ended }))
	s.replace(kept, began, current)
}

// verify compares the records that an instance has listed, in response to a request at the given instant, with the model.
func (s *store) verify(present records, instance string, asked instant) error {
	required := s.at(asked)
	// An instance never loses its own writes, not even those that it acknowledged before a restore had ended.
	maps.Copy(required, s.matching(func(w write) bool { return w.instance == instance && w.acked < asked }))
	err := errors.Join(
		s.report("acknowledged writes are missing", func(w write) bool { return required[w.id] && !present[w.id] }),
		s.report("writes that were lost or discarded are present", func(w write) bool { return s.absent[w.id] && present[w.id] }))
	s.absent = s.matching(func(w write) bool { return w.acked < asked && !present[w.id] })
	s.history = append(s.history, period{asked, s.matching(func(w write) bool { return w.acked < asked && present[w.id] }), false})
	return err
}

func (s *store) report(problem string, wrong func(write) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := slices.DeleteFunc(slices.Clone(s.writes), func(w write) bool { return !wrong(w) })
	if len(found) == 0 {
		return nil
	}
	describe := func(w write) string {
		return fmt.Sprintf("#%d, acknowledged at %s through %s by instance %s", w.id, w.acked, w.through, w.instance)
	}
	return fmt.Errorf("%s: %d %s; the first is %s; the last is %s", s, len(found), problem, describe(found[0]), describe(found[len(found)-1]))
}

// The model accepts exactly the losses that were named. Write n is sent at 10n and acknowledged at 10n+1.
func TestStoreAcceptsOnlyNamedLosses(t *testing.T) {
	restore := func(s *store) { s.restore(25, 35, 55, 65) }
	failOver := func(s *store) { s.failOver(25, 45, 55, 75) }
	undo := func(s *store) { s.restore(15, 15, 35, 45); s.restore(34, 45, 65, 75) }
	for _, c := range []struct {
		name     string
		events   func(*store)
		instance string
		present  []int
		valid    bool
	}{
		{"nothing lost", func(*store) {}, "", []int{1, 2, 3, 4, 5, 6, 7}, true},
		{"the last write lost", func(*store) {}, "", []int{1, 2, 3, 4, 5, 6}, false},
		{"restored", restore, "", []int{1, 2, 7}, true},
		{"restored with a write during the snapshot", restore, "", []int{1, 2, 3, 6, 7}, true},
		{"restored an older snapshot", restore, "", []int{1, 7}, false},
		{"not restored", restore, "", []int{1, 2, 3, 4, 5, 6, 7}, false},
		{"a write after the restore lost", restore, "", []int{1, 2}, false},
		{"an instance lost its own write", restore, "6", []int{1, 2, 7}, false},
		{"restore undone", undo, "", []int{1, 2, 3}, true},
		{"restore not undone", undo, "", []int{1, 5, 6}, false},
		{"failed over", failOver, "", []int{1, 2, 6, 7}, true},
		{"failed over to an older snapshot", failOver, "", []int{1, 6, 7}, false},
		{"a write after the failover lost", failOver, "", []int{1, 2, 7}, false},
		{"discarded", func(s *store) { s.discard(55, 65) }, "", []int{7}, true},
		{"discarded data mounted again", func(s *store) { s.discard(55, 65) }, "", []int{1, 7}, false},
	} {
		s := &store{}
		for id := 1; id <= 7; id++ {
			s.acknowledge(write{id: id, sent: instant(10 * id), acked: instant(10*id + 1), instance: fmt.Sprint(id)})
		}
		c.events(s)
		present := records{}
		for _, id := range c.present {
			present[id] = true
		}
		if err := s.verify(present, c.instance, 80); (err == nil) != c.valid {
			t.Errorf("%s: the result is %v", c.name, err)
		}
	}
}
