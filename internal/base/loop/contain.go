package loop

import (
	"log/slog"
	"runtime/debug"
)

// Contain runs one pass of a task, and logs a panic instead of ending the process. A panic that the state causes would otherwise end
// each leader in turn, and with it all failovers. The pass must release its locks with defer.
func Contain(logger *slog.Logger, task string, pass func()) {
	defer func() {
		if p := recover(); p != nil {
			logger.Error("a background task panicked", "task", task, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	pass()
}
