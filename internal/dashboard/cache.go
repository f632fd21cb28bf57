package dashboard

import (
	"cmp"
	"context"
	"sync"
	"time"

	"kontiki/errs"
)

// slowFetch is the timeout of a round. It is independent of the callers' contexts.
const slowFetch = 30 * time.Second

// rounds coalesces slow reads for many open pages. Callers that arrive during a read share the next one, so the work
// does not grow with the number of pages and no caller gets data older than its request. Results are shared and must
// not be modified.
type rounds[T any] struct {
	mu   sync.Mutex
	last map[string]*round[T] // by token, because responses depend on permissions
}

type round[T any] struct {
	began bool
	done  chan struct{}
	found T
	err   error
}

// cacheKey identifies the callers that get the same answers: all sessions of one API token do.
func (a *apiClient) cacheKey() string { return cmp.Or(a.tokenID, "secret "+a.token) }

// cachedResponse returns a function that fetches one API path.
func cachedResponse[T any](path string) func(*apiClient) (T, error) {
	return func(a *apiClient) (out T, err error) {
		err = a.get(path, nil, &out)
		return out, err
	}
}

// get returns the result of a read that starts after the call.
func (r *rounds[T]) get(v *visit, read func(*apiClient) (T, error)) (T, error) {
	r.mu.Lock()
	last := r.last[v.ask.cacheKey()]
	if last != nil && !last.began {
		r.mu.Unlock()
		select {
		case <-last.done:
			return last.found, last.err
		case <-v.Context().Done():
			var none T
			return none, errs.New(errs.Unavailable, "request cancelled: %w", v.Context().Err())
		}
	}
	mine := &round[T]{done: make(chan struct{}), err: errs.New(errs.Internal, "cannot load the page data")}
	if r.last == nil {
		r.last = map[string]*round[T]{}
	}
	r.last[v.ask.cacheKey()] = mine
	r.mu.Unlock()
	if last != nil {
		<-last.done
	}
	r.run(v, mine, read)
	return mine.found, mine.err
}

func (r *rounds[T]) run(v *visit, mine *round[T], read func(*apiClient) (T, error)) {
	r.mu.Lock()
	mine.began = true
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.Context()), slowFetch)
	defer cancel()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.last[v.ask.cacheKey()] == mine {
			delete(r.last, v.ask.cacheKey())
		}
		close(mine.done)
	}()
	mine.found, mine.err = read(&apiClient{api: v.ask.api, of: v.WithContext(ctx), token: v.ask.token})
}

// kept caches reads that depend only on the replicated state, until that state changes.
type kept[T any] struct {
	rounds rounds[dated[T]]
	mu     sync.Mutex
	by     map[string]dated[T] // by token
}

// dated is a result read at the given log index or later.
type dated[T any] struct {
	found T
	index uint64
	at    time.Time
}

// cacheTTL is the maximum age of a cached result. Certificate status also depends on the time.
const cacheTTL = time.Minute

// get returns a result that is at least as recent as the state v has seen.
func (k *kept[T]) get(v *visit, read func(*apiClient) (T, error)) (T, error) {
	k.mu.Lock()
	have, ok := k.by[v.ask.cacheKey()]
	k.mu.Unlock()
	if ok && have.index != 0 && have.index >= v.ask.latest && v.now.Sub(have.at) < cacheTTL {
		return have.found, nil
	}
	now, err := k.rounds.get(v, func(a *apiClient) (out dated[T], err error) {
		out.at = time.Now()
		out.found, err = read(a)
		out.index = a.earliest
		return out, err
	})
	if err != nil {
		return now.found, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for token, d := range k.by {
		if v.now.Sub(d.at) > cacheTTL {
			delete(k.by, token)
		}
	}
	if k.by == nil {
		k.by = map[string]dated[T]{}
	}
	if now.index >= k.by[v.ask.cacheKey()].index {
		k.by[v.ask.cacheKey()] = now
	}
	return now.found, nil
}
