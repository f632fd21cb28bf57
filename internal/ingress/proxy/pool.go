package proxy

import (
	"slices"
	"sync"
	"time"
)

// maxIdle is the maximum number of idle connections per upstream.
const maxIdle = 128

// PoolKey identifies interchangeable connections.
type PoolKey struct {
	Addr       string
	Owner      string // the project or node that is expected at Addr
	Generation uint64 // changes when older connections must no longer be used
}

// pool holds the idle connections of the fast path. No goroutine watches them: a connection is checked when it is
// reused. The zero value is ready to use.
type pool struct {
	mu      sync.Mutex
	idle    map[PoolKey][]*conn // most recently used last
	sweeper *time.Timer         // nil while idle is empty
}

// get returns the most recently used connection, or nil.
func (p *pool) get(key PoolKey) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	conns := p.idle[key]
	last := len(conns) - 1
	if last < 0 {
		return nil
	}
	c := conns[last]
	conns[last], p.idle[key] = nil, conns[:last]
	return c
}

func (p *pool) put(key PoolKey, c *conn) {
	p.mu.Lock()
	conns := p.idle[key]
	if len(conns) >= maxIdle {
		p.mu.Unlock()
		c.close()
		return
	}
	defer p.mu.Unlock()
	if p.sweeper == nil {
		p.idle, p.sweeper = map[PoolKey][]*conn{}, time.AfterFunc(idleConnTimeout/2, func() { p.expire(idleConnTimeout / 2) })
	}
	p.idle[key] = append(conns, c)
}

// expire closes the connections whose last request started at least age ago.
func (p *pool) expire(age time.Duration) {
	var expired []*conn
	p.mu.Lock()
	for key, conns := range p.idle {
		p.idle[key] = slices.DeleteFunc(conns, func(c *conn) bool {
			old := time.Since(c.used) >= age
			if old {
				expired = append(expired, c)
			}
			return old
		})
		if len(p.idle[key]) == 0 {
			delete(p.idle, key)
		}
	}
	if len(p.idle) > 0 {
		p.sweeper.Reset(idleConnTimeout / 2)
	} else if p.sweeper != nil {
		p.sweeper.Stop()
		p.sweeper = nil
	}
	p.mu.Unlock()
	for _, c := range expired {
		c.close()
	}
}
