package static

import (
	"container/list"
	"sync"
)

const (
	memoryLimit = 64 << 20 // bytes of files and their compressed forms
	// documentCost is a document's memory overhead, in addition to its content.
	documentCost = 1 << 10
)

// memory is a size-limited LRU cache of the documents of open releases. An evicted document counts against the limit
// until its last response is sent, so slow clients cannot make memory grow.
type memory struct {
	mu    sync.Mutex
	most  int64
	used  int64
	order list.List // of *document, most recently used first
}

// find returns a file's cached document, or nil. The caller must pass it to unref.
func (m *memory) find(root *openRoot, name string) *document {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := root.documents[name]
	if d != nil {
		m.order.MoveToFront(d.element)
		d.users++
	}
	return d
}

// keep caches a document whose space is already reserved and that its builder is using. If two were built concurrently,
// the later one wins.
func (m *memory) keep(root *openRoot, d *document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if root.forgotten {
		return
	}
	if before := root.documents[d.name]; before != nil {
		m.drop(before)
	}
	if root.documents == nil {
		root.documents = map[string]*document{}
	}
	d.root, d.element = root, m.order.PushFront(d)
	root.documents[d.name] = d
}

// room reserves n more bytes for d, evicting idle documents, and reports whether it succeeded.
func (m *memory) room(d *document, n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for e := m.order.Back(); e != nil && m.used+n > m.most; {
		idle := e.Value.(*document)
		e = e.Prev()
		if idle.users == 0 && idle != d {
			m.drop(idle)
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
func (m *memory) shrink(d *document, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used -= n
	d.cost -= n
}

// unref releases a reference to a document.
func (m *memory) unref(d *document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d.users--; d.users == 0 && d.element == nil {
		m.used -= d.cost
		d.cost = 0
	}
}

// drop evicts a document. m.mu must be held.
func (m *memory) drop(d *document) {
	m.order.Remove(d.element)
	delete(d.root.documents, d.name)
	d.element = nil
	if d.users == 0 {
		m.used -= d.cost
		d.cost = 0
	}
}

// forget drops all documents of a release.
func (m *memory) forget(root *openRoot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	root.forgotten = true
	for _, d := range root.documents {
		m.drop(d)
	}
}
