package agent

import (
	"context"
	"sync"

	"kontiki/fsm"
)

// copied caches the result of the copying_files phase for deployments in progress, so that later phases need not repeat
// it. The zero value is ready to use.
type copied struct {
	mu    sync.Mutex
	ready map[string]fsm.Instance // keyed by deployment ID
}

// maxCopied bounds the cache. The limit is far above the number of deployments that run at the same time.
const maxCopied = 1024

func (c *copied) get(deployment string) (fsm.Instance, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, ok := c.ready[deployment]
	return i, ok
}

func (c *copied) put(deployment string, i fsm.Instance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ready == nil || len(c.ready) >= maxCopied {
		c.ready = map[string]fsm.Instance{}
	}
	c.ready[deployment] = i
}

// ensureCopied runs the copying_files phase, which is also the first part of every later phase. The first attempt of a
// later phase skips the copy if this process has already completed the copy.
func (st *step) ensureCopied(ctx context.Context) (fsm.Instance, []fsm.Held, error) {
	if st.d.Phase != fsm.PhaseCopyingFiles && st.key.Attempt == 1 {
		if i, ok := st.a.copied.get(st.d.ID); ok {
			return i, nil, nil
		}
	}
	i, held, err := st.a.ensureCopied(ctx, st.d, st.log)
	if err == nil {
		st.a.copied.put(st.d.ID, i)
	}
	return i, held, err
}
