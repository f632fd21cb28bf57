package node

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/peer"
)

// logLevel adjusts a node's log level at run time.
type logLevel struct {
	of *slog.LevelVar // nil when it cannot be changed

	mu      sync.Mutex
	usual   slog.Level  // the level to revert to
	back    *time.Timer // nil if no revert is pending
	changes int
}

// set changes the level for a duration or until the node restarts, and returns the level in effect.
func (l *logLevel) set(in api.LogLevel) (api.LogLevel, error) {
	var level slog.Level
	if l.of == nil {
		return in, errs.New(errs.Unavailable, "the log level of this node cannot be changed while it runs")
	}
	if err := level.UnmarshalText([]byte(in.Level)); err != nil || in.For < 0 {
		return in, errs.New(errs.Invalid, "%q for %d ms is not a valid log level", in.Level, in.For).WithField("level").
			WithHint("use debug, info, warn or error")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.back == nil {
		l.usual = l.of.Level()
	} else {
		l.back.Stop()
		l.back = nil
	}
	l.of.Set(level)
	l.changes++
	if in.For > 0 {
		change := l.changes
		l.back = time.AfterFunc(in.For.Std(), func() { l.revert(change) })
	}
	return api.LogLevel{Level: strings.ToLower(level.String()), For: in.For}, nil
}

// revert restores the usual level, unless it has been changed again since.
func (l *logLevel) revert(change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changes == change {
		l.of.Set(l.usual)
		l.back = nil
	}
}

// close cancels a pending revert.
func (l *logLevel) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.back != nil {
		l.back.Stop()
	}
}

// setLogLevel sets the log level of any node.
func (n *Node) setLogLevel(ctx context.Context, node string, level api.LogLevel) (out api.LogLevel, err error) {
	if node == n.ID() {
		return n.changeLogLevel(level)
	}
	return out, n.askPeer(ctx, node, peer.Call{Method: http.MethodPut, Path: "/log-level", In: level, Within: peer.Timeout}, &out)
}

func (n *Node) changeLogLevel(level api.LogLevel) (api.LogLevel, error) {
	out, err := n.level.set(level)
	if err == nil {
		n.cfg.Logger.Warn("the log level was changed", "level", out.Level, "for", out.For.Std()) // a warning, so that every level except error logs it
	}
	return out, err
}
