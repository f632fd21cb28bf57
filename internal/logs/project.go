package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/internal/secret"
)

// maxLogLines is the maximum number of lines in one response.
const maxLogLines = 5000

// ReadLogs returns a project's log lines from one node.
func (l *Logs) ReadLogs(ctx context.Context, node string, q Query) ([]NodeLine, error) {
	if node == l.cfg.Node {
		return l.own(ctx, q)
	}
	var lines []NodeLine
	return lines, l.cfg.CallPeer(ctx, node, peer.Call{Method: http.MethodPost, Path: "/project-logs", In: q, Within: 5 * time.Second}, &lines)
}

// own merges this node's streams by time.
func (l *Logs) own(ctx context.Context, q Query) ([]NodeLine, error) {
	q.Limit = min(cmp.Or(q.Limit, maxLogLines), maxLogLines)
	there, err := l.withContainer(ctx, q.Project)
	if err != nil {
		return nil, err
	}
	all, err := l.jobLines(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, d := range selected(l.cfg.State(), q) {
		// When one deployment is requested, skip the step logs of services that it reused from an earlier deployment.
		if q.Build && (q.Deployment == "" || q.Deployment == d.ID || q.Deployment == d.CreatedBy()) {
			lines, err := l.stepLines(d, q)
			if err != nil {
				return nil, err
			}
			all = append(all, lines...)
		}
		if !d.IsImage() {
			continue
		}
		lines, err := l.outputLines(ctx, d, d, q, there[d.ID])
		if err != nil {
			return nil, err
		}
		all = append(all, lines...)
	}
	slices.SortStableFunc(all, func(a, b NodeLine) int { return cmp.Compare(a.At, b.At) })
	return all[:min(len(all), q.Limit)], nil
}

// selected returns the deployments whose logs a query asks for.
func selected(s *fsm.State, q Query) []*fsm.Deployment {
	all := slices.Collect(s.DeploymentsOf(q.Project, 0))
	for w := range s.WorkloadsOf(q.Project) {
		if w.CreatedBy() != w.ID {
			all = append(all, w)
		}
	}
	of := s.Deployment(q.Deployment)
	// A project's logs are those of its application, unless the query selects an attached database.
	application := q.Service == "" && q.Deployment == "" && !s.ActiveOf(s.Project(q.Project)).OnlyDatabases()
	return slices.DeleteFunc(all, func(d *fsm.Deployment) bool {
		if application && d.Attached != "" {
			return true
		}
		return q.Run != "" || q.Deployment != "" && !of.Includes(d) || q.Service != "" && d.Service != q.Service
	})
}

// withContainer returns the local containers by deployment, so that output is requested only for containers that exist.
func (l *Logs) withContainer(ctx context.Context, project string) (map[string][]string, error) {
	engine := l.cfg.Engine()
	if engine == nil {
		return nil, nil
	}
	found, err := engine.Containers(ctx, project)
	if err != nil {
		return nil, fmt.Errorf("failed to list containers: %w", err)
	}
	there := map[string][]string{}
	for _, c := range found {
		there[c.Deployment] = append(there[c.Deployment], c.Container)
	}
	return there, nil
}

// stepLines returns the deployment's step log on this node. A line's cursor is its end offset in the file, so earlier
// lines are not read again.
func (l *Logs) stepLines(d *fsm.Deployment, q Query) ([]NodeLine, error) {
	stream := "s:" + d.ID
	place, known := q.After[stream]
	from := int64(0)
	if known {
		var err error
		if from, err = strconv.ParseInt(place, 10, 64); err != nil || from < 0 {
			return nil, errs.New(errs.Invalid, "%q is not a valid position in a deployment step's log", place)
		}
	}
	since := q.Since
	if known {
		since = 0
	}
	var lines []NodeLine
	newest := fsm.Time(0)
	err := l.readFrom(d.ID, from, since, func(l api.LogLine, end int64) bool {
		newest = max(newest, l.At) // keep the times monotonic, because concurrent steps may write slightly out of order
		l.At = newest
		if l.At < since {
			return true
		}
		l.Deployment, l.Service, l.Stream = d.ID, d.Service, api.StreamBuild
		lines = append(lines, NodeLine{LogLine: l, Stream: stream, Place: strconv.FormatInt(end, 10)})
		return len(lines) < q.Limit
	})
	return lines, err
}

var errEnoughLines = errors.New("enough lines")

// outputLines returns the output of the deployment's containers on this node, both existing and removed. If a container
// is removed during the call, its output has already been saved.
// It masks the variables of the workload w.
func (l *Logs) outputLines(ctx context.Context, d, w *fsm.Deployment, q Query, there []string) ([]NodeLine, error) {
	dir, err := l.outputs(d.ID)
	if err != nil {
		return nil, err
	}
	var all []NodeLine
	live := map[string]bool{}
	for _, id := range there {
		mask, err := l.maskFor(ctx, w)
		if err != nil {
			return nil, err
		}
		lines, err := l.containerLines(d, q, id, func(since time.Time, fn lineFunc) error {
			return l.cfg.Engine().ReadOutput(ctx, id, since, func(at time.Time, stderr bool, text string) error { return fn(at, stderr, mask(text)) })
		})
		if errs.CodeOf(err) == errs.NotFound {
			continue
		}
		if err != nil {
			return nil, err
		}
		live[outputName(id)] = true
		all = append(all, lines...)
	}
	kept, err := outputsIn(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range kept {
		if live[name] {
			continue
		}
		lines, err := l.containerLines(d, q, name, func(since time.Time, fn lineFunc) error { return readOutput(dir, name, since, fn) })
		if err != nil {
			return nil, err
		}
		all = append(all, lines...)
	}
	return all, nil
}

// lineFunc receives one line of container output.
type lineFunc func(at time.Time, stderr bool, text string) error

// containerLines returns a container's output, obtained through read. A line's cursor is its time and its index among
// the lines with that time, so it stays valid after the container is removed.
func (l *Logs) containerLines(d *fsm.Deployment, q Query, container string, read func(since time.Time, fn lineFunc) error) ([]NodeLine, error) {
	stream := "c:" + d.ID + ":" + outputName(container)
	since, skip := q.Since.Std(), 0
	if place, known := q.After[stream]; known {
		var err error
		if since, skip, err = parsePlace(place); err != nil {
			return nil, err
		}
	}
	at, nth := time.Time{}, 0
	var lines []NodeLine
	err := read(since, func(t time.Time, stderr bool, text string) error {
		if nth++; !t.Equal(at) {
			at, nth = t, 1
		}
		if t.Before(since) || t.Equal(since) && nth <= skip {
			return nil
		}
		l := api.LogLine{At: fsm.Time(t.UnixMilli()), Node: l.cfg.Node, Deployment: d.ID, Service: d.Service, Stream: api.StreamStdout, Line: text}
		if stderr {
			l.Stream = api.StreamStderr
		}
		lines = append(lines, NodeLine{LogLine: l, Stream: stream, Place: fmt.Sprintf("%d.%d", t.UnixNano(), nth)})
		if len(lines) == q.Limit {
			return errEnoughLines
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnoughLines) {
		return nil, err
	}
	return lines, nil
}

// parsePlace parses a cursor in a container's output.
func parsePlace(place string) (at time.Time, nth int, err error) {
	nanos, number, _ := strings.Cut(place, ".")
	n, err1 := strconv.ParseInt(nanos, 10, 64)
	nth, err2 := strconv.Atoi(number)
	if err1 != nil || err2 != nil {
		return time.Time{}, 0, errs.New(errs.Invalid, "%q is not a valid position in a container's output", place)
	}
	return time.Unix(0, n), nth, nil
}

// maskFor returns a function that masks the values of the deployment's variables, because the application may print
// them. Masks are cached because followed logs are polled repeatedly.
func (l *Logs) maskFor(ctx context.Context, d *fsm.Deployment) (func(string) string, error) {
	sealed := l.cfg.State().MaskedEnv(d)
	if len(sealed) == 0 {
		return func(line string) string { return line }, nil
	}
	type cached struct {
		sealed []map[string]fsm.Sealed
		mask   func(string) string
	}
	if c, ok := l.masks.Load(d.ID); ok && reflect.DeepEqual(c.(cached).sealed, sealed) {
		return c.(cached).mask, nil
	}
	var values []string
	for _, variables := range sealed {
		env, err := l.cfg.Env(ctx, variables)
		if err != nil {
			return nil, fmt.Errorf("failed to read the output of deployment %s: %w", d.ID, err)
		}
		values = append(values, secret.SensitiveValues(d.Project, env)...)
	}
	mask := l.cfg.Mask(values)
	l.masks.Store(d.ID, cached{sealed, mask})
	return mask, nil
}
