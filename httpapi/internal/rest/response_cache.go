package rest

import "sync"

// maxCached bounds the bytes of each of the cache's two generations.
const maxCached = 8 << 20

// bodyCache caches the JSON of committed objects by address. It keeps two generations, so that recently used entries
// survive eviction.
type bodyCache struct {
	mu     sync.RWMutex
	recent map[any][]byte
	old    map[any][]byte
	size   int // total size of the newer generation, in bytes
}

func (b *bodyCache) get(o any) ([]byte, bool) {
	b.mu.RLock()
	body, ok := b.recent[o]
	if ok {
		b.mu.RUnlock()
		return body, true
	}
	body, ok = b.old[o]
	b.mu.RUnlock()
	if ok {
		b.put(o, body)
	}
	return body, ok
}

func (b *bodyCache) put(o any, body []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.size += len(body); b.recent == nil || b.size > maxCached {
		b.old, b.recent, b.size = b.recent, map[any][]byte{}, len(body)
	}
	b.recent[o] = body
}
