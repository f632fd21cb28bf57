package cluster

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// memoryConn is one end of a connection in a MemoryNetwork.
type memoryConn struct {
	owner   *MemoryNode
	in, out *memoryStream
}

// memoryStream is one direction of a connection. It buffers writes until the network delivers them. The buffer is
// unbounded, because every user of the network has deadlines and abandons an unresponsive connection.
type memoryStream struct {
	net      *MemoryNetwork
	from, to *MemoryNode

	mu         sync.Mutex
	buf        []byte
	held       []byte        // written while the writer is paused
	heldEnd    bool          // closed while the writer is paused
	ended      bool          // the writer has closed; the reader gets EOF after the buffered data
	broken     bool          // the reader has closed
	deadline   time.Time     // read deadline
	changed    chan struct{} // closed and replaced when one of the fields above changes
	writeLimit time.Time     // write deadline; writes never block
}

func newMemoryConns(a, b *MemoryNode) (*memoryConn, *memoryConn) {
	stream := func(from, to *MemoryNode) *memoryStream {
		return &memoryStream{net: a.net, from: from, to: to, changed: make(chan struct{})}
	}
	there, back := stream(a, b), stream(b, a)
	return &memoryConn{owner: a, in: back, out: there}, &memoryConn{owner: b, in: there, out: back}
}

func (s *memoryStream) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
}

// Read implements net.Conn. A paused reader gets no data and no timeout. Once it is resumed, buffered data takes
// precedence over the deadline.
func (c *memoryConn) Read(p []byte) (int, error) {
	s, held := c.in, false
	for len(p) > 0 {
		open, healed := s.net.reach(s.from.id, s.to.id)
		paused, _ := c.owner.pausing()
		s.release()
		s.mu.Lock()
		changed, deadline := s.changed, s.deadline
		late := !deadline.IsZero() && !time.Now().Before(deadline)
		n, err := 0, error(nil)
		switch {
		case s.broken:
			err = net.ErrClosed
		case paused:
			held, deadline = true, time.Time{}
		case late && !(held && open && len(s.buf) > 0):
			err = os.ErrDeadlineExceeded
		case open && len(s.buf) > 0:
			n = copy(p, s.buf)
			s.buf = s.buf[n:]
		case open && s.ended:
			err = io.EOF
		}
		s.mu.Unlock()
		if n > 0 || err != nil {
			return n, err
		}
		waitChange(changed, healed, deadline)
	}
	return 0, nil
}

// release delivers the data and the close that were held while the writer was paused, once it has resumed. If the
// writer was killed while paused, the held data is dropped.
func (s *memoryStream) release() {
	paused, _ := s.from.pausing()
	s.mu.Lock()
	defer s.mu.Unlock()
	if paused {
		return
	}
	if s.from.ctx.Err() == nil {
		s.buf = append(s.buf, s.held...)
	}
	s.held, s.ended, s.heldEnd = nil, s.ended || s.heldEnd, false
}

func waitChange(changed, healed <-chan struct{}, deadline time.Time) {
	var expired <-chan time.Time
	if !deadline.IsZero() {
		timer := time.NewTimer(time.Until(deadline))
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-changed:
	case <-healed:
	case <-expired:
	}
}

// Write implements net.Conn.
func (c *memoryConn) Write(p []byte) (int, error) {
	s := c.out
	s.mu.Lock()
	closed := s.ended || s.heldEnd || s.broken
	late := !s.writeLimit.IsZero() && !time.Now().Before(s.writeLimit)
	s.mu.Unlock()
	if closed {
		return 0, net.ErrClosed
	}
	if late {
		return 0, os.ErrDeadlineExceeded
	}
	if paused, _ := s.from.pausing(); paused {
		s.update(func() { s.held = append(s.held, p...) })
	} else {
		s.release() // deliver the data held during a pause first
		s.update(func() { s.buf = append(s.buf, p...) })
	}
	return len(p), nil
}

// Close implements net.Conn; it cannot fail.
func (c *memoryConn) Close() error {
	c.in.update(func() { c.in.broken = true })
	paused, _ := c.owner.pausing()
	c.out.update(func() { c.out.ended, c.out.heldEnd = c.out.ended || !paused, paused })
	c.owner.forget(c)
	return nil
}

// LocalAddr implements net.Conn.
func (c *memoryConn) LocalAddr() net.Addr { return streamAddr(c.out.from.id) }

// RemoteAddr implements net.Conn.
func (c *memoryConn) RemoteAddr() net.Addr { return streamAddr(c.out.to.id) }

// SetDeadline implements net.Conn.
func (c *memoryConn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // cannot fail
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *memoryConn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.deadline = t })
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *memoryConn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writeLimit = t })
	return nil
}
