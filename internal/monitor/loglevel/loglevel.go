// Package loglevel changes the log level of any node at run time.
package loglevel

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

// Setter adjusts log levels. It is safe for concurrent use.
type Setter struct {
	Node   string         // this node's ID
	Var    *slog.LevelVar // this node's level; nil if it cannot be changed
	Peers  peer.Members
	Logger *slog.Logger

	mu      sync.Mutex
	base    slog.Level  // the level to revert to
	timer   *time.Timer // nil if no revert is pending
	changes int
}

// set changes the level for a duration or until the node restarts, and returns the level in effect.
func (l *Setter) set(in api.LogLevel) (api.LogLevel, error) {
	var level slog.Level
	if l.Var == nil {
		return in, errs.New(errs.Unavailable, "the log level of this node cannot be changed while it runs")
	}
	if err := level.UnmarshalText([]byte(in.Level)); err != nil || in.For < 0 {
		return in, errs.New(errs.Invalid, "invalid log level %q or duration %d ms", in.Level, in.For).WithField("level").
			WithHint("use debug, info, warn or error")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer == nil {
		l.base = l.Var.Level()
	} else {
		l.timer.Stop()
		l.timer = nil
	}
	l.Var.Set(level)
	l.changes++
	if in.For > 0 {
		change := l.changes
		l.timer = time.AfterFunc(in.For.Std(), func() { l.revert(change) })
	}
	return api.LogLevel{Level: strings.ToLower(level.String()), For: in.For}, nil
}

// revert restores the base level, unless it has been changed again since.
func (l *Setter) revert(change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changes == change {
		l.Var.Set(l.base)
		l.timer = nil
	}
}

// Close cancels a pending revert.
func (l *Setter) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
}

// Set sets the log level of any node.
func (l *Setter) Set(ctx context.Context, node string, level api.LogLevel) (out api.LogLevel, err error) {
	if node == l.Node {
		return l.setLocal(level)
	}
	return out, l.Peers.Do(ctx, node, peer.Call{Method: http.MethodPut, Path: "/log-level", In: level, Within: peer.Timeout}, &out)
}

func (l *Setter) setLocal(level api.LogLevel) (api.LogLevel, error) {
	out, err := l.set(level)
	if err == nil {
		l.Logger.Warn("the log level was changed", "log_level", out.Level, "for", out.For.Std()) // logged as a warning, so that it appears at every level except error
	}
	return out, err
}

// Serve registers the handler for other nodes' requests.
func (l *Setter) Serve(mux *http.ServeMux) {
	mux.HandleFunc("PUT /log-level", peer.Take(1000, func(_ *http.Request, in api.LogLevel) (api.LogLevel, error) { return l.setLocal(in) }))
}
