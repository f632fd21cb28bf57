package static

import (
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	memoryLimit = 64 << 20 // maximum bytes of cached files, including their compressed variants
	// documentCost is a document's memory overhead, in addition to its content.
	documentCost = 1 << 10
)

// documentCache is a size-limited LRU cache of the documents of open releases. An evicted document counts against the limit
// until its last response is sent, so slow clients cannot make memory grow.
type documentCache struct {
	mu    sync.Mutex
	most  int64
	used  int64
	order *simplelru.LRU[*document, struct{}] // limited by total size (the field most), not by entry count
}

func newDocumentCache() *documentCache {
	m := &documentCache{most: memoryLimit}
	m.order, _ = simplelru.NewLRU(math.MaxInt, m.evicted) // fails only for a size below 1
	return m
}

// evicted is called for each document that leaves the cache. m.mu is held.
func (m *documentCache) evicted(d *document, _ struct{}) {
	delete(d.root.documents, d.name)
	d.root = nil
	if d.users == 0 {
		m.used -= d.cost
		d.cost = 0
	}
}

// find returns a file's cached document, or nil. The caller must pass it to unref.
func (m *documentCache) find(root *openRoot, name string) *document {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := root.documents[name]
	if d != nil {
		m.order.Get(d)
		d.users++
	}
	return d
}

// keep adds a document to the cache. The caller has already reserved its space and holds a reference to it. If two
// documents for one file were built concurrently, the document that is added last replaces the other.
func (m *documentCache) keep(root *openRoot, d *document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if root.forgotten {
		return
	}
	if before := root.documents[d.name]; before != nil {
		m.order.Remove(before)
	}
	if root.documents == nil {
		root.documents = map[string]*document{}
	}
	d.root = root
	m.order.Add(d, struct{}{})
	root.documents[d.name] = d
}

// reserve reserves n more bytes for d, evicting idle documents if necessary, and reports whether it succeeded.
func (m *documentCache) reserve(d *document, n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for left := m.order.Len(); left > 0 && m.used+n > m.most; left-- {
		oldest, _, _ := m.order.GetOldest()
		if oldest.users == 0 && oldest != d {
			m.order.Remove(oldest)
		} else {
			m.order.Get(oldest) // a document that is in use counts as recently used
		}
	}
	if m.used+n > m.most {
		return false
	}
	m.used += n
	d.cost += n
	return true
}

// shrink releases n of the bytes reserved for d.
func (m *documentCache) shrink(d *document, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used -= n
	d.cost -= n
}

// unref releases a reference to a document.
func (m *documentCache) unref(d *document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d.users--; d.users == 0 && d.root == nil {
		m.used -= d.cost
		d.cost = 0
	}
}

// forget drops all documents of a release.
func (m *documentCache) forget(root *openRoot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	root.forgotten = true
	for _, d := range root.documents {
		m.order.Remove(d)
	}
}
