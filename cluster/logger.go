package cluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// raftLogger returns a logger for Raft that writes to log. Raft logs routine events, such as an unreachable peer, as
// errors, so each level is lowered by one.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(slogSink{log, new(logLimit)})
	return l
}

type slogSink struct {
	log   *slog.Logger
	limit *logLimit
}

// Accept implements hclog.SinkAdapter.
func (s slogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Error:
		to = slog.LevelWarn
	case hclog.Warn:
		to = slog.LevelInfo
	}
	if !s.log.Enabled(context.Background(), to) {
		return
	}
	omitted, ok := s.limit.allow(msg)
	if !ok {
		return
	}
	attrs := append([]any{"event", msg}, omitted...)
	for i := 0; i+1 < len(args); i += 2 {
		value := args[i+1]
		if f, ok := value.(hclog.Format); ok && len(f) > 0 {
			value = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		key := fmt.Sprint(args[i])
		if key == slog.TimeKey || key == "node" { // every record already has these keys
			key = "raft_" + key
		}
		attrs = append(attrs, key, value)
	}
	s.log.Log(context.Background(), to, "raft", attrs...)
}
