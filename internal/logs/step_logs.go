package logs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
	"kontiki/internal/peer"
)

// Steps write to <dir>/<deployment>.log; each line has the time, phase-attempt, level and text. There is one file per
// deployment, not per step, because creating files is the most expensive part of a small deployment.
const logSuffix = ".log"

// peerTimeout is the timeout for reading a deployment's log from another node.
const peerTimeout = 2 * time.Second

// stepWriter adds the step name to each line. Each line is a single append, so lines do not interleave.
type stepWriter struct {
	*os.File
	step string
}

func (w stepWriter) Write(line []byte) (int, error) {
	stamp, text, _ := strings.Cut(string(line), " ")
	if _, err := w.File.WriteString(stamp + " " + w.step + " " + text); err != nil {
		return 0, err
	}
	return len(line), nil
}

// Create opens the log of one attempt of a phase for appending. Each write must be one line that begins with a time and a space.
func (l *Logs) Create(deployment string, phase fsm.Phase, attempt int) (io.WriteCloser, error) {
	path, err := l.path(deployment)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(l.cfg.Dir, 0o700); err == nil {
			f, err = os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("failed to open the step log: %w", err)
	}
	return stepWriter{f, fmt.Sprintf("%s-%d", phase, attempt)}, nil
}

func (l *Logs) path(deployment string) (string, error) {
	if !fsm.ValidID(deployment) {
		return "", errs.New(errs.Invalid, "%q is not a valid deployment ID", deployment).WithField("id")
	}
	return filepath.Join(l.cfg.Dir, deployment+logSuffix), nil
}

// read returns this node's log lines for a deployment.
func (l *Logs) read(deployment string) ([]api.LogLine, error) {
	var lines []api.LogLine
	err := l.readFrom(deployment, 0, 0, func(line api.LogLine, _ int64) bool {
		lines = append(lines, line)
		return true
	})
	return lines, err
}

// readFrom reads the deployment's log, starting at the given offset. It calls fn with each line and the offset of the
// line's end, until fn returns false. It skips the file if its last write was before the time given by since.
func (l *Logs) readFrom(deployment string, from int64, since fsm.Time, fn func(line api.LogLine, end int64) bool) error {
	path, err := l.path(deployment)
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("failed to read the step log: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("failed to read the step log: %w", err)
	}
	if from >= info.Size() || fsm.Time(info.ModTime().UnixMilli()) < since {
		return nil
	}
	in := bufio.NewReader(io.NewSectionReader(f, from, info.Size()-from))
	for {
		text, err := in.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil // an incomplete line is read next time
		}
		if err != nil {
			return fmt.Errorf("failed to read the step log: %w", err)
		}
		from += int64(len(text))
		if line, ok := l.parse(strings.TrimSuffix(text, "\n")); ok && !fn(line, from) {
			return nil
		}
	}
}

// sweep removes the logs of deleted deployments and job runs. It also removes saved container output, and the logs of
// failed or cancelled deployments, once the files are older than the retention period by the local clock.
//
// To avoid deleting logs by mistake, each call removes at most a fifth of the logs or 5 logs, whichever is more. It
// removes nothing if the state has no deployments, because the state may not have been replicated yet. It lists the
// directory before reading the state, so that a new deployment's log is not taken for that of a deleted one.
func (l *Logs) sweep(state func() *fsm.State) error {
	entries, err := os.ReadDir(l.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("failed to list the step logs: %w", err)
	}
	s := state()
	keep := s.Settings().KeepLogs.Std()
	logs, stale := 0, []string(nil)
	for _, e := range entries {
		id, suffix, _ := strings.Cut(e.Name(), ".")
		output := "."+suffix == outputSuffix
		if !fsm.ValidID(id) || !output && "."+suffix != logSuffix {
			continue // not one of Kontiki's logs
		}
		logs++
		if d := s.Deployment(id); d == nil && s.JobRun(id) == nil || (output || d != nil && d.Status.InVain()) && keep > 0 && olderThan(e, keep) {
			stale = append(stale, e.Name())
		}
	}
	if !hasDeployments(s) {
		return nil
	}
	for _, name := range stale[:min(len(stale), max(5, logs/5))] {
		if err := l.remove(name); err != nil {
			return err
		}
	}
	return nil
}

// olderThan reports whether the file was last written more than keep ago. It returns false if that is unknown.
func olderThan(e fs.DirEntry, keep time.Duration) bool {
	info, err := e.Info()
	return err == nil && time.Since(info.ModTime()) > keep
}

func hasDeployments(s *fsm.State) bool {
	for range s.Deployments("") {
		return true
	}
	return false
}

func (l *Logs) remove(name string) error {
	if err := fault.Point("logs.remove.before"); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(l.cfg.Dir, name)); err != nil {
		return fmt.Errorf("failed to remove a log: %w", err)
	}
	return fault.Point("logs.remove.after")
}

// Sweep removes old logs immediately and then every minute, until ctx is done.
func (l *Logs) Sweep(ctx context.Context) {
	for range loop.Every(ctx, time.Minute) {
		if err := l.sweep(l.cfg.State); err != nil {
			l.cfg.Logger.Warn("failed to remove old logs", "error", err)
		}
		l.masks.Clear() // masks are rebuilt on demand
	}
}

// parse parses a line. It returns false for a line truncated by a crash.
func (l *Logs) parse(text string) (api.LogLine, bool) {
	stamp, rest, _ := strings.Cut(text, " ")
	step, rest, ok := strings.Cut(rest, " ")
	phase, attempt, _ := strings.Cut(step, "-")
	at, err1 := time.Parse(time.RFC3339Nano, stamp)
	n, err2 := strconv.Atoi(attempt)
	return api.LogLine{At: fsm.Time(at.UnixMilli()), Node: l.cfg.Node, Phase: fsm.Phase(phase), Attempt: n, Line: rest},
		ok && err1 == nil && err2 == nil
}

// Logs returns the lines of all nodes that took part in a deployment, oldest first. An unreachable node is reported as
// an error line.
func (l *Logs) Logs(ctx context.Context, deployment string) ([]api.LogLine, error) {
	s := l.cfg.State()
	d := s.Deployment(deployment)
	if d == nil {
		return nil, errs.New(errs.NotFound, "deployment %q not found", deployment)
	}
	var mu sync.Mutex
	var lines []api.LogLine
	var wg sync.WaitGroup
	for _, w := range s.WithWorkloads(d) {
		for _, id := range participants(w) {
			wg.Go(func() {
				part, err := l.readAt(ctx, id, w.ID)
				if err != nil {
					part = []api.LogLine{{At: fsm.Now(), Node: id, Line: "error cannot read this node's log: " + errs.Plain(err)}}
				}
				mu.Lock()
				defer mu.Unlock()
				for _, line := range part {
					line.Service = w.Service
					lines = append(lines, line)
				}
			})
		}
	}
	wg.Wait()
	slices.SortStableFunc(lines, func(a, b api.LogLine) int {
		if a.At != b.At {
			return int(a.At - b.At)
		}
		return strings.Compare(a.Node+" "+a.Service, b.Node+" "+b.Service)
	})
	return lines, nil
}

func participants(d *fsm.Deployment) []string {
	var nodes []string
	for _, s := range d.Steps {
		if s.Node != "" && !slices.Contains(nodes, s.Node) {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

func (l *Logs) readAt(ctx context.Context, node, deployment string) ([]api.LogLine, error) {
	if node == l.cfg.Node {
		return l.read(deployment)
	}
	var lines []api.LogLine
	return lines, l.cfg.CallPeer(ctx, node, peer.Call{Path: "/logs/" + deployment, Within: peerTimeout}, &lines)
}
