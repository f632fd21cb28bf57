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
	"kontiki/internal/peer"
)

// A node's steps write to <dir>/<deployment>.log, a line each of time, phase-attempt, level and text. One file per deployment
// and not per step: creating files is the dearest part of a small deployment.
const logSuffix = ".log"

// askLimit is how long another node may take for its part of a deployment's log.
const askLimit = 2 * time.Second

// stepWriter puts the step into each line. A line is one write, and appending writes are whole.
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

// Create implements agent.Logs; each write must be one line that begins with a time and a space.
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
		return nil, fmt.Errorf("open the step log: %w", err)
	}
	return stepWriter{f, fmt.Sprintf("%s-%d", phase, attempt)}, nil
}

func (l *Logs) path(deployment string) (string, error) {
	if !fsm.ValidID(deployment) {
		return "", errs.New(errs.Invalid, "%q is no deployment's ID", deployment).WithField("id")
	}
	return filepath.Join(l.cfg.Dir, deployment+logSuffix), nil
}

// read gives this node's lines about a deployment.
func (l *Logs) read(deployment string) ([]api.LogLine, error) {
	var lines []api.LogLine
	err := l.readFrom(deployment, 0, 0, func(line api.LogLine, _ int64) bool {
		lines = append(lines, line)
		return true
	})
	return lines, err
}

// readFrom tells of this node's lines about a deployment that stand behind an offset in their file, each with where it
// ends, until fn has enough. A file that was last written before since is not read.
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
		return fmt.Errorf("read the step log: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("read the step log: %w", err)
	}
	if from >= info.Size() || fsm.Time(info.ModTime().UnixMilli()) < since {
		return nil
	}
	in := bufio.NewReader(io.NewSectionReader(f, from, info.Size()-from))
	for {
		text, err := in.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil // a line that is being written is read when it is whole
		}
		if err != nil {
			return fmt.Errorf("read the step log: %w", err)
		}
		from += int64(len(text))
		if line, ok := l.parse(strings.TrimSuffix(text, "\n")); ok && !fn(line, from) {
			return nil
		}
	}
}

// sweep removes the logs of deployments that the state knows no more, and of those that failed or were cancelled and whose
// log is older than the settings say, by its own time and this node's clock; of containers that are gone, whatever has become
// of the deployment. It takes at most the greater of 5 and a fifth
// of all at a time; the rest goes with the next sweeps. A state without any deployment is no reason to remove anything: it
// may not have got here yet. The state is taken after the folder was read, so that it knows whatever had a log by then.
func (l *Logs) sweep(state func() *fsm.State) error {
	entries, err := os.ReadDir(l.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the step logs: %w", err)
	}
	s := state()
	keep := s.Settings().KeepLogs.Std()
	logs, stale := 0, []string(nil)
	for _, e := range entries {
		id, suffix, _ := strings.Cut(e.Name(), ".")
		output := "."+suffix == outputSuffix
		if !fsm.ValidID(id) || !output && "."+suffix != logSuffix {
			continue // not ours
		}
		logs++
		if d := s.Deployment(id); d == nil || (output || d.Status.InVain()) && keep > 0 && olderThan(e, keep) {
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

// olderThan reports whether nothing was written to the file for that long; of one that cannot be looked at nobody knows.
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
		return fmt.Errorf("remove a log: %w", err)
	}
	return fault.Point("logs.remove.after")
}

// Sweep removes old logs now and every minute, until ctx ends.
func (l *Logs) Sweep(ctx context.Context) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		if err := l.sweep(l.cfg.State); err != nil {
			l.cfg.Logger.Warn("old step logs cannot be removed", "error", err)
		}
		l.masks.Clear() // a mask is made again when somebody reads on
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// parse reads a line; one that a crash cut short is passed over.
func (l *Logs) parse(text string) (api.LogLine, bool) {
	stamp, rest, _ := strings.Cut(text, " ")
	step, rest, ok := strings.Cut(rest, " ")
	phase, attempt, _ := strings.Cut(step, "-")
	at, err1 := time.Parse(time.RFC3339Nano, stamp)
	n, err2 := strconv.Atoi(attempt)
	return api.LogLine{At: fsm.Time(at.UnixMilli()), Node: l.cfg.Node, Phase: fsm.Phase(phase), Attempt: n, Line: rest},
		ok && err1 == nil && err2 == nil
}

// Logs gives the lines of all nodes that took part in a deployment, oldest first. A node that does not answer leaves a
// line that says so.
func (l *Logs) Logs(ctx context.Context, deployment string) ([]api.LogLine, error) {
	d := l.cfg.State().Deployment(deployment)
	if d == nil {
		return nil, errs.New(errs.NotFound, "there is no deployment %q", deployment)
	}
	var mu sync.Mutex
	var lines []api.LogLine
	var wg sync.WaitGroup
	for _, id := range participants(d) {
		wg.Go(func() {
			part, err := l.readAt(ctx, id, deployment)
			if err != nil {
				part = []api.LogLine{{At: fsm.Now(), Node: id, Line: "error the lines of this node cannot be read now: " + errs.Plain(err)}}
			}
			mu.Lock()
			defer mu.Unlock()
			lines = append(lines, part...)
		})
	}
	wg.Wait()
	slices.SortStableFunc(lines, func(a, b api.LogLine) int {
		if a.At != b.At {
			return int(a.At - b.At)
		}
		return strings.Compare(a.Node, b.Node)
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
	return lines, l.cfg.Ask(ctx, node, peer.Call{Path: "/logs/" + deployment, Within: askLimit}, &lines)
}
