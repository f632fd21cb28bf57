package static

import (
	"container/list"
	"sync"
)

const (
	memoryLimit = 64 << 20 // bytes of files and their compressed forms
	// documentCost is what a document takes besides its content.
	documentCost = 1 << 10
)

// memory keeps documents of open releases, the last asked for, within a bound. One that an answer is made from counts until that is
// sent, kept or not: clients that read slowly cannot make it grow.
type memory struct {
	mu    sync.Mutex
	most  int64
	used  int64
	order list.List // of *document, the last asked for in front
}

// find lends the document of a file, nil when it is not kept; give it back.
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

// keep takes a document that has room already, and that who made it uses. Of two that were made at once the later one stays.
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

// room makes room for more of a document, at the expense of those that nobody uses, and reports whether there is any.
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

// shrink gives back some of a document's room.
func (m *memory) shrink(d *document, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used -= n
	d.cost -= n
}

// giveBack ends the use of a document.
func (m *memory) giveBack(d *document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d.users--; d.users == 0 && d.element == nil {
		m.used -= d.cost
		d.cost = 0
	}
}

// drop keeps a document no longer. m.mu is held.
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
