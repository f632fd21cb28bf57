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
	tailLines = 20      // lines of a step's log that are included in its failure
	maxLine   = 8 << 10 // maximum bytes per line that log readers accept
	maxLog    = 4 << 20 // maximum log size per attempt, in bytes; readers load the whole log into memory
)

// stepLog writes a step's log and keeps its last lines. A write error never fails the step. Secrets are redacted from
// everything that it writes or returns.
type stepLog struct {
	secrets
	key     fsm.StepKey
	percent atomic.Int32 // progress of the phase
	// metadata becomes part of the deployment's. Only the step's own goroutine uses it.
	metadata   map[string]string
	warningKey int // index of the key that warnOfSource is filling

	mu      sync.Mutex
	w       io.WriteCloser // nil if the step has no log
	logger  *slog.Logger
	tail    []string
	written int
}

// openStepLog opens a step's log. If that fails, it logs a warning and the step continues without one.
func openStepLog(logs Logs, key fsm.StepKey, logger *slog.Logger) *stepLog {
	w, err := logs.Create(key.Deployment, key.Phase, key.Attempt)
	if err != nil {
		logger.Warn("cannot write the log of a deployment step", "error", err)
	}
	return &stepLog{key: key, w: w, logger: logger}
}

// progress implements ProgressFunc for this log. An empty line only updates the progress.
func (l *stepLog) progress(line string, percent int) {
	if percent >= 0 {
		l.percent.Store(int32(min(percent, 100)))
	}
	if line != "" {
		l.line("info", line)
	}
}

// line appends a message at the level "info" or "error".
func (l *stepLog) line(level, message string) {
	message = l.masked(message)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail = append(l.tail, errs.ClipTo(message, 500))
	if len(l.tail) > tailLines {
		l.tail = l.tail[1:]
	}
	text := errs.ClipTo(strings.ReplaceAll(message, "\n", " "), maxLine)
	switch before := l.written; {
	case before > maxLog:
	case before+len(text) > maxLog:
		l.write("error", fmt.Sprintf("log truncated: size limit reached at %d bytes", before))
		l.written = maxLog + 1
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
		l.logger.Warn("cannot write the log of a deployment step", "error", err)
		_ = l.w.Close() // the write error has been logged
		l.w = nil
	}
}

func (l *stepLog) lines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.tail...)
}

// Close closes the log.
func (l *stepLog) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.w == nil {
		return
	}
	if err := l.w.Close(); err != nil {
		l.logger.Warn("cannot close the log of a deployment step", "error", err)
	}
	l.w = nil
}

// failure converts an error to a failure report with its code, hint, causes, stack and the last log lines.
func (st *step) failure(err error) *fsm.Failure {
	e := errs.From(err)
	bare := func(err error) string { // returns the message without the hint, which has its own field
		return st.log.masked(strings.ReplaceAll(err.Error(), " ("+e.Hint+")", ""))
	}
	f := &fsm.Failure{Phase: st.key.Phase, Node: st.key.Node, Code: e.Code, Message: errs.ClipTo(bare(err), 1000),
		Hint: errs.ClipTo(st.log.masked(e.Hint), 500), LogTail: st.log.lines(), Transient: errs.Transient(err)}
	if snapshot := st.log.metadata[fsm.MetadataSnapshot]; snapshot != "" { // the next attempt's snapshot may have half of a migration
		f.Hint = errs.ClipTo(strings.TrimPrefix(f.Hint+". This deployment "+snapshot, ". "), 500)
	}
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
		f.Stack = errs.New(e.Code, "%w", err).Stack() // the error came from another node, so record the local stack
	}
	return f
}

// finalError marks a normally retryable error as permanent.
type finalError struct{ error }

func (e *finalError) Unwrap() error { return e.error }

// keep stores a message under a metadata key, for the user who follows the deployment.
func (l *stepLog) keep(key, text string) {
	if l.metadata == nil {
		l.metadata = map[string]string{}
	}
	l.metadata[key] = errs.ClipTo(errs.Line(text), maxWarning)
}

// warn logs a warning, and keeps it.
func (l *stepLog) warn(key, text string) {
	l.keep(key, text)
	l.line("info", "warning: "+l.metadata[key])
}

// warnOfSource logs warnings about the source, and keeps as many as fit.
func (l *stepLog) warnOfSource(warnings []string) {
	keys := fsm.MetadataSourceWarnings()
	for _, text := range warnings {
		l.line("info", "warning: "+text)
		text = errs.Line(l.masked(text))
		if l.metadata[keys[l.warningKey]] != "" && len(l.metadata[keys[l.warningKey]])+len("; "+text) > maxWarning && l.warningKey < len(keys)-1 {
			if l.warningKey == 0 {
				l.metadata[keys[0]] += "; …" // clients before 0.4.0 read only this key
			}
			l.warningKey++
		}
		if key := keys[l.warningKey]; l.warningKey == len(keys)-1 {
			l.keep(key, "the deployment's log has more warnings: kontiki logs "+l.key.Deployment)
		} else {
			l.keep(key, strings.TrimPrefix(l.metadata[key]+"; "+text, "; "))
		}
	}
}
