package cluster

import (
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// Raft gives each request one deadline, and repeats the same entries after a timeout. A follower on a link that cannot carry them
// in that time would never catch up, so a request that makes progress gets more time.
const (
	progressStep = 64 << 10 // bytes
	// What has been written may still be in the socket's buffer. Up to maxBuffered bytes are assumed to leave it at minLinkRate.
	maxBuffered = 512 << 10
	minLinkRate = 128 << 10 // bytes per second
)

// slowLinks is a stream layer that extends the deadline of a large request while it is being sent.
type slowLinks struct {
	raft.StreamLayer
	timeout time.Duration
}

// Dial implements raft.StreamLayer.
func (l slowLinks) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	return &slowLink{Conn: conn, timeout: l.timeout}, nil
}

// slowLink is a connection with one request at a time, which begins with SetDeadline.
type slowLink struct {
	net.Conn
	timeout  time.Duration
	deadline time.Time
	sent     int // bytes of the current request
}

// SetDeadline implements net.Conn.
func (c *slowLink) SetDeadline(t time.Time) error {
	c.deadline, c.sent = t, 0
	return c.Conn.SetDeadline(t)
}

// Write implements net.Conn.
func (c *slowLink) Write(b []byte) (written int, err error) {
	for n := 0; written < len(b) && err == nil; written += n {
		step := b[written:min(len(b), written+progressStep)]
		if c.sent += len(step); c.sent >= progressStep && !c.deadline.IsZero() {
			if later := time.Now().Add(c.timeout + time.Duration(min(c.sent, maxBuffered))*time.Second/minLinkRate); later.After(c.deadline) {
				if err := c.Conn.SetDeadline(later); err != nil {
					return written, err
				}
			}
		}
		n, err = c.Conn.Write(step)
	}
	return written, err
}
