package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

const (
	shownLines     = 500 // log lines per page
	maxParts       = 50  // API responses scanned per page
	formTimeLayout = "2006-01-02T15:04"
)

// logPage shows the logs of a project's containers and deployment steps.
type logPage struct {
	Project  string
	Search   string
	Span     string // 15m, 1h, 24h, all or between
	From     string // start of a "between" range, in the form's format
	To       string
	Spans    []choice
	Rows     []logRow
	Omitted  int // number of earlier lines omitted
	Cursor   string
	NextPage string // URL of the next page, if more lines remain
	Silent   []unreachableNode
	Follow   bool // the time range includes new lines
	Text     string
	Command  string // the equivalent CLI command

	// Filters; "" matches everything.
	Node, Deployment, Source, Service string
	Services                          []string
	Nodes, Deployments                []choice
	Selected                          bool // a filter other than the service is set
}

type choice struct {
	Name, URL string
	Selected  bool
}

type unreachableNode struct{ Node, Why string }

// logQuery selects log lines.
type logQuery struct {
	project, search string
	deployment      string // "" for all deployments
	since           string // value of the API's since parameter
	until           fsm.Time
	cursor          string
	node, version   string // node ID and deployment ID; "" matches all
	service         string
	run             string // ID of a job's run
	by              string // byContainers, bySteps or ""
}

// Sources of log lines.
const (
	byContainers = "containers"
	bySteps      = "builds"
)

// matches reports whether a line matches the query.
func (q logQuery) matches(l api.LogLine) bool {
	return (q.until == 0 || l.At <= q.until) && (q.node == "" || l.Node == q.node) && (q.by != bySteps || l.Phase != "") &&
		strings.Contains(strings.ToLower(l.Line), strings.ToLower(q.search))
}

func (v *request) logQuery() (logQuery, logPage, error) {
	q := v.URL.Query()
	in := logQuery{project: v.project(), search: strings.TrimSpace(strings.ToValidUTF8(q.Get("q"), "\uFFFD")), cursor: q.Get("cursor"),
		node: q.Get("node"), version: q.Get("version"), by: q.Get("by"), service: q.Get("service")}
	p := logPage{Node: in.node, Deployment: in.version, Source: in.by, Service: in.service, Selected: in.node+in.version+in.by != "",
		Project: in.project, Search: in.search, Span: q.Get("span"), From: q.Get("from"), To: q.Get("to"), Follow: true}
	if p.From != "" || p.To != "" {
		p.Span = "between"
	}
	switch p.Span {
	case "15m", "24h":
		in.since = p.Span
	case "all":
	case "between":
		p.Follow = p.To == ""
		for _, field := range []struct {
			name, text string
		}{{"from", p.From}, {"to", p.To}} {
			if field.text == "" {
				continue
			}
			at, err := time.Parse(formTimeLayout, field.text)
			if err != nil {
				return in, p, errs.New(errs.Invalid, "%s: invalid time %q", field.name, errs.Clip(field.text)).WithHint("use the format YYYY-MM-DDTHH:MM, in UTC")
			}
			if field.name == "from" {
				in.since = at.Format(time.RFC3339)
			} else {
				in.until = fsm.Time(at.UnixMilli())
			}
		}
	default:
		p.Span, in.since = "1h", "1h"
	}
	p.Command = in.command(p.Follow)
	return in, p, nil
}

// command returns the closest equivalent CLI command.
func (q logQuery) command(follow bool) string {
	out := "kontiki logs " + cmp.Or(q.version, q.project)
	if q.service != "" {
		out += " --service " + shellQuote(q.service)
	}
	if q.since != "" {
		out += " --since " + q.since
	}
	if q.by == byContainers {
		out += " --no-build"
	}
	if follow {
		out += " --follow"
	}
	return out
}

func projectLogs(v *request) (view, error) {
	in, p, err := v.logQuery()
	if err != nil {
		return view{}, err
	}
	recent, err := v.recentDeployments(in.project)
	if err != nil {
		return view{}, err
	}
	numbers := numbersOf(recent)
	var lines []api.LogLine
	silent, more := map[string]string{}, false
	p.Cursor, more, err = v.readLogs(in, maxParts, func(part api.ProjectLogs) error {
		lines = append(lines, part.Lines...)
		if cut := len(lines) - shownLines; cut > 0 {
			p.Omitted += cut
			lines = slices.Clone(lines[cut:])
		}
		silent = part.Silent
		return nil
	})
	if err != nil {
		return view{}, err
	}
	if more {
		p.NextPage, p.Follow = withQuery(v.URL, "cursor", p.Cursor), false
	}
	for node, reason := range silent {
		p.Silent = append(p.Silent, unreachableNode{node, reason})
	}
	slices.SortFunc(p.Silent, func(a, b unreachableNode) int { return strings.Compare(a.Node, b.Node) })
	p.Rows = logRows(lines, numbers, in.search)
	q := v.URL.Query()
	q.Del("cursor")
	p.Text = "/projects/" + url.PathEscape(in.project) + "/log.txt?" + q.Encode()
	for _, n := range v.layout.health.Nodes {
		p.Nodes = append(p.Nodes, choice{Name: n.ID, URL: n.ID, Selected: n.ID == in.node})
	}
	for _, d := range recent {
		p.Deployments = append(p.Deployments, choice{Name: "#" + number(d), URL: d.ID, Selected: d.ID == in.version})
		for _, m := range d.Members {
			p.Services = append(p.Services, m.Name)
		}
	}
	p.Services = slices.Compact(slices.Sorted(slices.Values(p.Services)))
	for _, c := range []choice{{Name: "15 min", URL: "15m"}, {Name: "1 h", URL: "1h"}, {Name: "24 h", URL: "24h"}, {Name: "All", URL: "all"}} {
		q := url.Values{"span": {c.URL}}
		for name, value := range map[string]string{"q": in.search, "node": in.node, "version": in.version, "by": in.by, "service": in.service} {
			if value != "" {
				q.Set(name, value)
			}
		}
		p.Spans = append(p.Spans, choice{Name: c.Name, URL: v.URL.Path + "?" + q.Encode(), Selected: p.Span == c.URL})
	}
	return view{name: "logs", title: "Logs of " + in.project, data: p}, nil
}

// recentDeployments returns a project's latest deployments, newest first.
func (v *request) recentDeployments(project string) ([]fsm.Deployment, error) {
	newest, err := v.api.Deployments(v.Context(), client.Filter{Project: project, Limit: 50})
	return newest.Items, err
}

// numbersOf maps deployment IDs to deployment numbers. It includes the child deployments that run services.
func numbersOf(deployments []fsm.Deployment) map[string]uint64 {
	out := map[string]uint64{}
	for _, d := range deployments {
		out[d.ID] = d.Number
		for _, s := range d.Services {
			out[s.Deployment] = s.Number
		}
	}
	return out
}

// readLogs reads matching lines from at most the given number of API responses (parts). It returns the next cursor and
// whether more lines remain.
func (v *request) readLogs(in logQuery, parts int, take func(api.ProjectLogs) error) (cursor string, more bool, err error) {
	cursor = in.cursor
	for range parts {
		filter := client.LogFilter{Deployment: cmp.Or(in.version, in.deployment), Service: in.service, Run: in.run, NoBuild: in.by == byContainers, Cursor: cursor}
		if cursor == "" {
			filter.Since = in.since
		}
		part, err := v.api.ProjectLogs(v.Context(), in.project, filter)
		if err != nil {
			return cursor, false, err
		}
		cursor = part.Cursor
		over := in.until != 0 && slices.ContainsFunc(part.Lines, func(l api.LogLine) bool { return l.At > in.until })
		part.Lines = slices.DeleteFunc(part.Lines, func(l api.LogLine) bool { return !in.matches(l) })
		if err := take(part); err != nil {
			return cursor, false, err
		}
		if !part.More || over {
			return cursor, false, nil
		}
	}
	return cursor, true, nil
}

// download sends the selected time range as text, up to the time of the request.
func (s *server) download(w http.ResponseWriter, r *http.Request, v *request) {
	in, _, err := v.logQuery()
	var recent []fsm.Deployment
	if err == nil {
		recent, err = v.recentDeployments(in.project)
	}
	if err != nil {
		http.Error(w, err.Error(), errs.Status(errs.CodeOf(err)))
		return
	}
	in.until = cmp.Or(in.until, fsm.Time(v.now.UnixMilli()))
	h := w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", in.project+".log"))
	numbers, conn, silent := numbersOf(recent), http.NewResponseController(w), map[string]string{}
	for more := true; more && err == nil; {
		in.cursor, more, err = v.readLogs(in, 1, func(part api.ProjectLogs) error {
			maps.Copy(silent, part.Silent)
			for _, l := range part.Lines {
				_ = conn.SetWriteDeadline(time.Now().Add(time.Minute)) // the server's timeout is too short for a download
				if _, err := fmt.Fprintf(w, "%s %s %s %s\n", l.At.Std().Format("2006-01-02T15:04:05.000Z"), l.Node, strings.TrimSpace(lineSource(l, numbers)), l.Line); err != nil {
					return fmt.Errorf("failed to send the log: %w", err)
				}
			}
			return nil
		})
	}
	_ = conn.SetWriteDeadline(time.Now().Add(time.Minute)) // extend the deadline, which may have expired while no lines matched
	for _, node := range slices.Sorted(maps.Keys(silent)) {
		_, _ = fmt.Fprintf(w, "# Log lines from node %s may be missing: %s\n", node, strings.Join(strings.Fields(silent[node]), " "))
	}
	if err != nil {
		_, _ = fmt.Fprintln(w, "# The download failed, so later lines are missing.") // an HTTP/1.0 proxy hides the abort
		_ = conn.Flush()
		panic(http.ErrAbortHandler) // abort, so that the browser reports an incomplete download
	}
}
