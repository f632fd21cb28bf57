package dashboard

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"runtime/debug"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/coalesce"
)

// sharedReadTimeout is the timeout of a shared read. It is independent of the callers' contexts.
const sharedReadTimeout = 30 * time.Second

// sharedRead coalesces slow reads for many open pages. Callers that arrive during a read wait for the next read and
// share its result. The work therefore does not grow with the number of pages, and no caller gets data older than its
// request. Results are shared and must not be modified.
type sharedRead[T any] struct {
	group coalesce.Group[string, T] // keyed by token, because responses depend on permissions
}

// cacheKey identifies the callers that get the same API responses. All sessions of one API token share a key.
func (a *apiClient) cacheKey() string { return cmp.Or(a.tokenID, "secret "+a.token) }

// get returns the result of a read that starts after the call.
func (r *sharedRead[T]) get(v *request, read func(*apiClient, context.Context) (T, error)) (T, error) {
	if err := v.Context().Err(); err != nil { // do not start a read for a page that was closed
		var none T
		return none, errs.New(errs.Unavailable, "request cancelled: %w", err)
	}
	request := v.Clone(context.WithoutCancel(v.Context())) // the read may outlive the request
	found, err := r.group.Do(v.Context(), v.api.cacheKey(), func() (found T, err error) {
		defer func() { // net/http does not recover from a panic in this goroutine
			if cause := recover(); cause != nil {
				slog.Error("panic while loading dashboard data", "panic", cause, "stack", string(debug.Stack()))
				err = errs.New(errs.Internal, "cannot load the page data")
			}
		}()
		ctx, cancel := context.WithTimeout(request.Context(), sharedReadTimeout)
		defer cancel()
		return read(v.server.client(request, v.api.token), ctx)
	})
	if err != nil && v.Context().Err() != nil {
		err = errs.New(errs.Unavailable, "request cancelled: %w", v.Context().Err())
	}
	return found, err
}

// cachedRead caches reads that depend only on the replicated state, until that state changes.
type cachedRead[T any] struct {
	reads sharedRead[indexed[T]]
	mu    sync.Mutex
	by    map[string]indexed[T] // keyed by token
}

// indexed is a cached result that reflects at least the given log index.
type indexed[T any] struct {
	found T
	index uint64
	at    time.Time
}

// cacheTTL is the maximum age of a cached result. Certificate status also depends on the time.
const cacheTTL = time.Minute

// get returns a result that is at least as recent as the state v has seen.
func (k *cachedRead[T]) get(v *request, read func(*apiClient, context.Context) (T, error)) (T, error) {
	k.mu.Lock()
	have, ok := k.by[v.api.cacheKey()]
	k.mu.Unlock()
	if ok && have.index != 0 && have.index >= v.api.latest && v.now.Sub(have.at) < cacheTTL {
		return have.found, nil
	}
	now, err := k.reads.get(v, func(a *apiClient, ctx context.Context) (out indexed[T], err error) {
		out.at = time.Now()
		out.found, err = read(a, ctx)
		out.index = a.earliest
		return out, err
	})
	if err != nil {
		return now.found, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.by, func(_ string, d indexed[T]) bool { return v.now.Sub(d.at) > cacheTTL })
	if k.by == nil {
		k.by = map[string]indexed[T]{}
	}
	if now.index >= k.by[v.api.cacheKey()].index {
		k.by[v.api.cacheKey()] = now
	}
	return now.found, nil
}
