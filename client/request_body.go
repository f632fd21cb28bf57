package client

import (
	"errors"
	"io"
	"sync"
)

var errDetached = errors.New("the request has ended")

// content is the request body for one attempt. The HTTP transport may keep reading after the attempt ends; detach stops the
// transport from consuming the next attempt's data.
type content struct {
	mu   sync.Mutex
	from io.Reader // nil after detach has been called
	n    int64
	// pause stops the idle timer, and touch restarts it. The time that a slow source takes is not the node's silence.
	pause, touch func()
	sent         func(int64)
}

// Read implements io.Reader.
func (b *content) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.from == nil {
		return 0, errDetached
	}
	b.pause()
	n, err := b.from.Read(p)
	b.touch()
	b.n += int64(n)
	if b.sent != nil && n > 0 {
		b.sent(b.n)
	}
	return n, err
}

// Close implements io.Closer; it does not close the underlying reader, which the caller owns.
func (b *content) Close() error { return nil }

func (b *content) detach() {
	b.mu.Lock()
	b.from = nil
	b.mu.Unlock()
}

var errUnrepeatable = errors.New("the stream was already sent to a node that failed")

// atStart reports whether s can seek, which a pipe cannot, and has not been read.
func atStart(s io.Seeker) bool {
	at, err := s.Seek(0, io.SeekCurrent)
	return err == nil && at == 0
}

// oneShot is a stream that can be rewound only until it has been read.
type oneShot struct {
	from io.Reader
	used bool
}

// Read implements io.Reader.
func (s *oneShot) Read(p []byte) (int, error) {
	s.used = true
	return s.from.Read(p)
}

// Seek implements io.Seeker. It returns -1, because the size is unknown.
func (s *oneShot) Seek(int64, int) (int64, error) {
	if s.used {
		return 0, errUnrepeatable
	}
	return -1, nil
}
