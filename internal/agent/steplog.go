package agent

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	tailLines = 20      // of a step's log go into its failure
	mostLine  = 8 << 10 // bytes of a line; readers of logs take no longer ones
	mostLog   = 4 << 20 // bytes one attempt writes: a build may say anything, and its log is read as a whole
)

// stepLog writes a step's log and remembers its last lines. A log that cannot be written fails no step. What is hidden
// is in nothing that it writes or gives.
type stepLog struct {
	secrets
	percent atomic.Int32 // progress inside the phase

	mu      sync.Mutex
	w       io.WriteCloser // nil when there is none
	logger  *slog.Logger
	tail    []string
	written int
}

// openStepLog opens a step's log; when that fails the step goes on without, and the node's log says so.
func openStepLog(logs Logs, key fsm.StepKey, logger *slog.Logger) *stepLog {
	w, err := logs.Create(key.Deployment, key.Phase, key.Attempt)
	if err != nil {
		logger.Warn("a step's log cannot be written", "error", err)
	}
	return &stepLog{w: w, logger: logger}
}

// say is the Say of this log; an empty line changes the progress only.
func (l *stepLog) say(line string, percent int) {
	if percent >= 0 {
		l.percent.Store(int32(min(percent, 100)))
	}
	if line != "" {
		l.line("info", line)
	}
}

// line adds a line of a level, "info" or "error".
func (l *stepLog) line(level, message string) {
	message = l.masked(message)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail = append(l.tail, errs.ClipTo(message, 500))
	if len(l.tail) > tailLines {
		l.tail = l.tail[1:]
	}
	text := errs.ClipTo(strings.ReplaceAll(message, "\n", " "), mostLine)
	switch before := l.written; {
	case before > mostLog:
	case before+len(text) > mostLog:
		l.write("error", fmt.Sprintf("the log ends here: it has reached its limit with %d bytes", before))
		l.written = mostLog + 1
	default:
		l.write(level, text)
	}
}

func (l *stepLog) write(level, text string) {
	if l.w == nil {
		return
	}
	l.written += len(text)
	if _, err := fmt.Fprintf(l.w, "%s %s %s\n", time.Now().UTC().Format(time.RFC3339Nano), level, text); err != nil {
		l.logger.Warn("a step's log cannot be written", "error", err)
		_ = l.w.Close() // it has failed already
		l.w = nil
	}
}

func (l *stepLog) lines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.tail...)
}

// Close ends the log.
func (l *stepLog) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.w == nil {
		return
	}
	if err := l.w.Close(); err != nil {
		l.logger.Warn("a step's log cannot be closed", "error", err)
	}
	l.w = nil
}

// failure makes what is reported of an error: its code and hint, the chain of causes, the stack and the last log lines.
func (st *step) failure(err error) *fsm.Failure {
	e := errs.From(err)
	bare := func(err error) string { // the hint has a place of its own
		return st.log.masked(strings.ReplaceAll(err.Error(), " ("+e.Hint+")", ""))
	}
	f := &fsm.Failure{Phase: st.key.Phase, Node: st.key.Node, Code: e.Code, Message: errs.ClipTo(bare(err), 1000),
		Hint: errs.ClipTo(st.log.masked(e.Hint), 500), LogTail: st.log.lines(), Transient: errs.Transient(err)}
	for cause := err; cause != nil && len(f.Causes) < 10; cause = errors.Unwrap(cause) {
		f.Causes = append(f.Causes, errs.ClipTo(bare(cause), 300))
	}
	var p *panicError
	var over *finalError
	switch {
	case errors.As(err, &p):
		f.Stack, f.Transient = p.stack, false
		return f
	case errors.As(err, &over):
		f.Transient = false
	}
	if f.Stack = e.Stack(); f.Stack == "" {
		f.Stack = errs.New(e.Code, "%w", err).Stack() // it came from another node: where this one gave up
	}
	return f
}

// finalError is a failure of a kind that another attempt usually mends, and here would not.
type finalError struct{ error }

func (e *finalError) Unwrap() error { return e.error }
