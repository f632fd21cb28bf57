package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// watcher continuously polls every node for a project's active deployments. There must be exactly one on every node at
// every log index.
type watcher struct {
	quit    chan struct{}
	wg      sync.WaitGroup
	tickers []*time.Ticker // one per node

	mu    sync.Mutex
	looks int
	wrong []string
}

// watch starts a watcher of a project that has had an active deployment since the log index.
func watch(t *testing.T, c *Cluster, project string, since uint64) *watcher {
	w := &watcher{quit: make(chan struct{})}
	for _, n := range c.Nodes {
		tick := time.NewTicker(50 * time.Millisecond)
		w.tickers = append(w.tickers, tick)
		w.wg.Go(func() {
			defer tick.Stop()
			for {
				select {
				case <-w.quit:
					return
				case <-tick.C:
					w.look(c, n, project, since)
				}
			}
		})
	}
	t.Cleanup(func() { close(w.quit); w.wg.Wait() })
	return w
}

func (w *watcher) look(c *Cluster, n *Node, project string, since uint64) {
	a, err := c.RequestOnce(n, http.MethodGet, "/api/deployments?status=active&project="+project, "", "")
	if err != nil || a.Status == http.StatusServiceUnavailable {
		return // the node is down or not ready
	}
	var page api.Page[fsm.Deployment]
	index, indexErr := strconv.ParseUint(a.Header.Get(api.HeaderIndex), 10, 64)
	wrong := ""
	switch {
	case indexErr == nil && index < since:
		return // the node is still replaying its log
	case a.Status != http.StatusOK || indexErr != nil || json.Unmarshal(a.Body, &page) != nil:
		wrong = fmt.Sprintf("node %s answers %d %.200s", n.Name, a.Status, a.Body)
	case len(page.Items) != 1:
		wrong = fmt.Sprintf("node %s has %d active deployments of %s at index %d", n.Name, len(page.Items), project, index)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.looks++
	if wrong != "" {
		w.wrong = append(w.wrong, wrong)
	}
}

// check reports every violation since the last check. It waits for at least one response.
func (w *watcher) check(t testing.TB) {
	t.Helper()
	Await(t, "somebody looks at what is active", 20*time.Second, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.looks == 0 {
			return errors.New("nobody has")
		}
		return nil
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.wrong {
		t.Error(s)
	}
	w.looks, w.wrong = 0, nil
}
