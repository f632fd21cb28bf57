package harness

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// SharedCluster is one cluster for several tests of a package. These tests must not inject faults or change settings.
// The first test starts the cluster, and the last one ends it.
type SharedCluster struct {
	Nodes   int
	Options Options

	mu       sync.Mutex
	tests    int      // tests that have called Use and not ended
	projects []string // the names that these tests have reserved
	cluster  *Cluster
	ready    bool
}

// Use marks the test as parallel and returns the cluster. The test may create only the given projects, which are
// deleted when it ends.
func (s *SharedCluster) Use(t *testing.T, projects ...string) *Cluster {
	t.Helper()
	testtier.Slow(t)
	s.reserve(t, projects)
	t.Cleanup(func() { s.release(t, projects) })
	t.Parallel() // returns after every other test has reserved its projects, so the cluster starts only once

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cluster == nil {
		s.cluster = &Cluster{shared: true}
		s.cluster.start(t, s.Nodes, s.Options)
		s.ready = true
	}
	if !s.ready {
		t.Fatal("the shared cluster failed to start in another test")
	}
	return s.cluster
}

func (s *SharedCluster) reserve(t *testing.T, projects []string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range projects {
		if slices.Contains(s.projects, name) {
			t.Fatalf("another test of the shared cluster uses the project %s; choose another name", name)
		}
	}
	s.tests, s.projects = s.tests+1, append(s.projects, projects...)
}

func (s *SharedCluster) release(t *testing.T, projects []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.cluster
	if s.tests--; s.tests == 0 {
		s.cluster, s.ready, s.projects = nil, false, nil
		for _, end := range slices.Backward(c.atEnd) {
			end(t)
		}
		return
	}
	if !s.ready {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), Slack*time.Minute) // the test's context is already canceled
	defer cancel()
	for _, name := range projects {
		if err := c.Client(t).DeleteProject(ctx, name); err != nil && errs.CodeOf(err) != errs.NotFound {
			t.Errorf("delete project %s: %v", name, err)
		}
	}
	c.checkLogs(t)
}

// onEnd registers a cleanup that runs when the test ends, or when the last test of a shared cluster ends.
func (c *Cluster) onEnd(t *testing.T, cleanup func(*testing.T)) {
	if c.shared {
		c.atEnd = append(c.atEnd, cleanup)
		return
	}
	t.Cleanup(func() { cleanup(t) })
}
