package cluster

import (
	"sync"
	"time"
)

// A failure that affects every peer would otherwise log thousands of lines a second.
const (
	logBurst  = 20 // lines per message and window
	logWindow = 10 * time.Second
)

// logLimit limits how often each message is logged. The zero value is ready to use. Messages must be constants.
type logLimit struct {
	mu sync.Mutex
	of map[string]logCount
}

type logCount struct {
	since           time.Time
	logged, omitted int
}

// allow reports whether to log a message. If so, it returns the attributes that say how many such lines were omitted before it.
func (l *logLimit) allow(message string) (attrs []any, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[string]logCount{}
	}
	c := l.of[message]
	if time.Since(c.since) >= logWindow {
		if c.omitted > 0 {
			attrs = []any{"omitted", c.omitted}
		}
		c = logCount{since: time.Now()}
	}
	if ok = c.logged < logBurst; ok {
		c.logged++
	} else {
		c.omitted++
	}
	l.of[message] = c
	return attrs, ok
}
