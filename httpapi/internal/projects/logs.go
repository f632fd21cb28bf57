package projects

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/logs"
)

// ProjectLogs reads a project's logs from individual nodes.
type ProjectLogs interface {
	// ReadLogs returns at most q.Limit log lines from a node. A stream is the output of one deployment's containers, or
	// of its steps, on that node. Lines within a stream are in order and their timestamps never decrease; streams are
	// merged by time. It fails with errs.Unavailable if the node is unreachable.
	ReadLogs(ctx context.Context, node string, q logs.Query) ([]logs.NodeLine, error)
}

const (
	maxLogLines = 1000            // maximum lines per response
	fetchLogs   = 3 * time.Second // timeout per node
)

// logReader reads a project's logs from all nodes.
type logReader struct {
	nodes  ProjectLogs
	query  logs.Query
	cursor *logCursor
}

// logPart is the result of one read.
type logPart struct {
	lines  []logs.NodeLine // merged by time
	silent map[string]string
	more   bool // more lines are available now
}

func (s *Handlers) GetProjectLogs(c *rest.Call) error {
	r, follow, err := s.logReader(c)
	if err != nil {
		return err
	}
	state, _, err := c.ViewProject()
	if err != nil {
		return err
	}
	if id := r.query.Deployment; id != "" {
		if d := state.Deployment(id); d == nil || d.Project != r.query.Project {
			return fsm.NotFound("deployment", id)
		}
	}
	if name := r.query.Service; name != "" && !hasService(state, r.query.Project, name) {
		return fsm.NotFound("service", name).WithHint("list the project's services with: kontiki status %s", r.query.Project)
	}
	if id := r.query.Run; id != "" {
		if j := state.JobOfRun(id); j == nil || j.Project != r.query.Project {
			return fsm.NotFound("run", id)
		}
	}
	if s.ProjectLogs == nil {
		return rest.NotConfigured("container logs")
	}
	if follow {
		return s.followLogs(c, r)
	}
	part := r.next(c.Request.Context(), state)
	out := api.ProjectLogs{Project: r.query.Project, Lines: []api.LogLine{}, More: part.more, Silent: part.silent}
	for _, line := range part.lines {
		r.cursor.pass(line, time.Now())
		out.Lines = append(out.Lines, line.LogLine)
	}
	out.Cursor = r.cursor.String()
	return c.Reply(http.StatusOK, out)
}

// hasService reports whether any of the project's deployments has the service, or the project has a job of that name.
func hasService(state *fsm.State, project, name string) bool {
	for w := range state.WorkloadsOf(project) {
		if w.Service == name {
			return true
		}
	}
	return state.Job(project, name) != nil
}

// logReader creates a reader from the request's parameters.
func (s *Handlers) logReader(c *rest.Call) (r *logReader, follow bool, err error) {
	r = &logReader{nodes: s.ProjectLogs, query: logs.Query{Project: c.Param("project"), Deployment: c.Query["deployment"], Service: c.Query["service"], Run: c.Query["run"], Build: true}}
	if follow, err = c.Query.Flag("follow"); err != nil {
		return nil, false, err
	}
	if _, ok := c.Query["build"]; ok {
		if r.query.Build, err = c.Query.Flag("build"); err != nil {
			return nil, false, err
		}
	}
	if r.query.Limit, err = c.Query.Number("limit", maxLogLines, 1, maxLogLines); err != nil {
		return nil, false, err
	}
	r.cursor = &logCursor{Project: r.query.Project}
	if r.cursor.Since, err = c.Query.Instant("since"); err != nil {
		return nil, false, err
	}
	if text := cmp.Or(c.Request.Header.Get(api.HeaderLastEvent), c.Query["cursor"]); text != "" {
		r.cursor, err = parseLogCursor(r.query.Project, text)
	}
	return r, follow, err
}

// next queries all nodes concurrently and merges their lines by time, preserving each node's order. It stops early if a
// node may have an earlier line that has not been fetched yet.
func (r *logReader) next(ctx context.Context, state *fsm.State) logPart {
	ctx, cancel := context.WithTimeout(ctx, fetchLogs)
	defer cancel()
	part := logPart{silent: map[string]string{}}
	lines := map[string][]logs.NodeLine{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for n := range state.Nodes() {
		if n.State.Unreachable() {
			part.silent[n.ID] = fmt.Sprintf("node %q is %s", n.ID, n.State)
			continue
		}
		q := r.query
		q.Since, q.After = r.cursor.after(n.ID)
		wg.Go(func() {
			found, err := r.nodes.ReadLogs(ctx, n.ID, q)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				part.silent[n.ID] = errs.Plain(err)
				return
			}
			for i := range found {
				found[i].Node = n.ID
			}
			lines[n.ID] = found
		})
	}
	wg.Wait()
	part.lines, part.more = mergeLines(lines, r.query.Limit)
	return part
}

// mergeLines merges at most limit lines by time. A node that returned limit lines may have more, so merging stops when
// its lines run out.
func mergeLines(nodes map[string][]logs.NodeLine, limit int) (merged []logs.NodeLine, more bool) {
	at := map[string]int{}
	for {
		next := ""
		for node, lines := range nodes {
			i := at[node]
			if i == len(lines) {
				if len(lines) >= limit {
					return merged, true
				}
				continue
			}
			if next == "" || lines[i].At < nodes[next][at[next]].At || lines[i].At == nodes[next][at[next]].At && node < next {
				next = node
			}
		}
		if next == "" {
			return merged, false
		}
		if len(merged) == limit {
			return merged, true
		}
		merged = append(merged, nodes[next][at[next]])
		at[next]++
	}
}

// followLogs streams a project's logs until the request ends, the token is revoked or no more lines can follow. Each
// event's id is the cursor after that line.
func (s *Handlers) followLogs(c *rest.Call, r *logReader) error {
	out, done, err := c.BeginStream()
	if err != nil {
		return err
	}
	defer done()
	pause := time.NewTimer(0)
	defer pause.Stop()
	quiet := time.Now()
	said := map[string]string{}
	err = out.Comment("stream of logs")
	for err == nil {
		select {
		case <-pause.C:
		case <-c.Request.Context().Done():
			return nil
		}
		state := c.Replica.State()
		part := r.next(c.Request.Context(), state)
		if !maps.Equal(said, part.silent) {
			said = part.silent
			err = sendSilent(out, part.silent)
		}
		if beat := time.Since(quiet) >= c.Heartbeat; len(part.lines) > 0 || beat {
			quiet = time.Now()
			if !c.StillAuthorized(c) {
				return nil
			}
			if err == nil && beat {
				err = out.Comment("still here")
			}
		}
		if err == nil {
			err = sendLines(out, r.cursor, part.lines)
		}
		if err == nil && len(part.lines) == 0 && r.ended(state) {
			out.Add("", api.EventEnd, []byte("{}"))
			return out.Send()
		}
		pause.Reset(s.pauseAfter(part))
	}
	return nil // the client disconnected
}

func (s *Handlers) pauseAfter(part logPart) time.Duration {
	if part.more {
		return 0
	}
	return s.LogPause
}

// ended reports whether no more lines can follow. For a single deployment, that is the case when the deployment has
// finished and no reachable node still has a container or a pending cleanup for it. A container's last lines arrive
// during cleanup.
func (r *logReader) ended(state *fsm.State) bool {
	if state.Project(r.query.Project) == nil {
		return true
	}
	if r.query.Deployment == "" {
		return false
	}
	d := state.Deployment(r.query.Deployment)
	if d == nil {
		return true
	}
	if d.Status == fsm.StatusQueued || d.Status == fsm.StatusRunning || d.Live() {
		return false
	}
	for n := range state.Nodes() {
		if n.State.Unreachable() {
			continue
		}
		for _, w := range state.Workloads(d) {
			// Ignore a service that is still live, because a later deployment has taken it over.
			if w.IsImage() && w.Serves(n.ID) && !w.Live() {
				return false
			}
			for open := range state.PendingRepairs(n.ID) {
				if open.Deployment == w.ID && !w.Live() {
					return false
				}
			}
		}
	}
	return true
}

// sendLines sends the lines and advances the cursor past each one.
func sendLines(w *rest.EventWriter, cursor *logCursor, lines []logs.NodeLine) error {
	if len(lines) == 0 {
		return nil
	}
	for i := range lines {
		data, err := json.Marshal(lines[i].LogLine)
		if err != nil {
			return fmt.Errorf("failed to encode a line: %w", err)
		}
		cursor.pass(lines[i], time.Now())
		w.Add(cursor.String(), api.EventLog, data)
	}
	return w.Send()
}

// sendSilent sends an event that lists the unreachable nodes.
func sendSilent(w *rest.EventWriter, nodes map[string]string) error {
	data, err := json.Marshal(nodes)
	if err != nil {
		return fmt.Errorf("failed to encode the unreachable nodes: %w", err)
	}
	w.Add("", api.EventSilent, data)
	return w.Send()
}
