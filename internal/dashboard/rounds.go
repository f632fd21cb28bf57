package dashboard

import (
	"cmp"
	"context"
	"sync"
	"time"

	"kontiki/errs"
)

// longRound is how long a round may take, whoever has stopped waiting for it.
const longRound = 30 * time.Second

// rounds reads what takes long for many open pages. Who asks while one is read waits for the next round, which is read once for all that
// wait: the work does not grow with the pages, and nobody is shown what was so before they asked. Nobody may change what they get.
type rounds[T any] struct {
	mu   sync.Mutex
	last map[string]*round[T] // by token, for the API may answer each in its own way
}

type round[T any] struct {
	began bool
	done  chan struct{}
	found T
	err   error
}

// cacheKey identifies the callers that get the same answers: all sessions of one API token do.
func (a *asker) cacheKey() string { return cmp.Or(a.tokenID, "secret "+a.token) }

// answerTo reads one answer of the API.
func answerTo[T any](path string) func(*asker) (T, error) {
	return func(a *asker) (out T, err error) {
		err = a.get(path, nil, &out)
		return out, err
	}
}

// get gives what read finds in a round that begins from now on.
func (r *rounds[T]) get(v *visit, read func(*asker) (T, error)) (T, error) {
	r.mu.Lock()
	last := r.last[v.ask.cacheKey()]
	if last != nil && !last.began {
		r.mu.Unlock()
		select {
		case <-last.done:
			return last.found, last.err
		case <-v.Context().Done():
			var none T
			return none, errs.New(errs.Unavailable, "the request ended: %w", v.Context().Err())
		}
	}
	mine := &round[T]{done: make(chan struct{}), err: errs.New(errs.Internal, "what the page shows could not be read")}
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

func (r *rounds[T]) run(v *visit, mine *round[T], read func(*asker) (T, error)) {
	r.mu.Lock()
	mine.began = true
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.Context()), longRound)
	defer cancel()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.last[v.ask.cacheKey()] == mine {
			delete(r.last, v.ask.token)
		}
		close(mine.done)
	}()
	mine.found, mine.err = read(&asker{api: v.ask.api, of: v.WithContext(ctx), token: v.ask.token})
}

// kept is rounds of what the replicated state alone decides: as long as that has not changed, nothing is read again.
type kept[T any] struct {
	rounds rounds[dated[T]]
	mu     sync.Mutex
	by     map[string]dated[T] // by token
}

// dated is what was found in a state of the log's index or in later ones.
type dated[T any] struct {
	found T
	index uint64
	at    time.Time
}

// keptFor is how long an answer holds at most: what it says of certificates depends on the time too.
const keptFor = time.Minute

// get gives what read finds in the state that v has seen, or in a later one.
func (k *kept[T]) get(v *visit, read func(*asker) (T, error)) (T, error) {
	k.mu.Lock()
	have, ok := k.by[v.ask.cacheKey()]
	k.mu.Unlock()
	if ok && have.index != 0 && have.index >= v.ask.latest && v.now.Sub(have.at) < keptFor {
		return have.found, nil
	}
	now, err := k.rounds.get(v, func(a *asker) (out dated[T], err error) {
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
		if v.now.Sub(d.at) > keptFor {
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
