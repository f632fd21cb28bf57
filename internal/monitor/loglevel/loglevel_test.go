package loglevel

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// A temporary log level reverts to the level before the first change. A permanent change stays.
func TestLogLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Setter{Var: new(slog.LevelVar)}
		change := func(level string, ms int64, want slog.Level) {
			t.Helper()
			if _, err := l.set(api.LogLevel{Level: level, For: fsm.Millis(ms)}); err != nil || l.Var.Level() != want {
				t.Errorf("after %s it is %s, %v", level, l.Var.Level(), err)
			}
		}
		change("debug", 1000, slog.LevelDebug)
		time.Sleep(500 * time.Millisecond)
		change("error", 1000, slog.LevelError)
		time.Sleep(999 * time.Millisecond)
		if l.Var.Level() != slog.LevelError {
			t.Errorf("the level reverted too early, to %s", l.Var.Level())
		}
		synctest.Sleep(2 * time.Millisecond)
		if l.Var.Level() != slog.LevelInfo {
			t.Errorf("the level did not revert: %s", l.Var.Level())
		}
		change("warn", 0, slog.LevelWarn)
		change("debug", 1000, slog.LevelDebug)
		synctest.Sleep(1001 * time.Millisecond)
		if l.Var.Level() != slog.LevelWarn {
			t.Errorf("the level did not revert to the permanent one: %s", l.Var.Level())
		}
		for _, bad := range []api.LogLevel{{Level: "loud"}, {Level: ""}, {Level: "info", For: -1}} {
			if _, err := l.set(bad); errs.CodeOf(err) != errs.Invalid || l.Var.Level() != slog.LevelWarn {
				t.Errorf("%+v: %v", bad, err)
			}
		}
		l.Close()
	})
	if _, err := (&Setter{}).set(api.LogLevel{Level: "info"}); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("a logger without a level: %v", err)
	}
}
