package access

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// allAudit is a limit that exceeds the audit log's maximum size, so it selects all records.
const allAudit = 1 << 20

// auditFilter selects audit records. An empty field matches everything.
type auditFilter struct {
	who       string // actor, token or address
	user      bool   // the filter names a user, so a token of the same name must not match
	action    string // command kind, or its prefix before a dot
	object    string // object or project
	refused   string // "true" or "false"
	automatic string // "true" or "false"; see fsm.Audit.Automatic
	since     fsm.Time
	until     fsm.Time
}

func parseAuditFilter(c *rest.Call) (f auditFilter, err error) {
	f = auditFilter{who: c.Query["who"], action: c.Query["action"], object: c.Query["object"]}
	f.user = f.who != "" && c.State.User(f.who) != nil
	for name, into := range map[string]*string{"refused": &f.refused, "automatic": &f.automatic} {
		if _, given := c.Query[name]; given {
			on, err := c.Query.Flag(name)
			if err != nil {
				return f, err
			}
			*into = strconv.FormatBool(on)
		}
	}
	if f.since, err = c.Query.Instant("since"); err != nil {
		return f, err
	}
	f.until, err = c.Query.Instant("until")
	return f, err
}

func (f auditFilter) matches(a *fsm.Audit) bool {
	return (f.who == "" || f.who == a.Actor || !f.user && (f.who == a.Token || f.who == a.Address)) &&
		(f.action == "" || f.action == string(a.Action) || strings.HasPrefix(string(a.Action), f.action+".")) &&
		(f.object == "" || f.object == a.Object || f.object == a.Project) &&
		(f.refused == "" || f.refused == strconv.FormatBool(a.Refused != "")) &&
		(f.automatic == "" || f.automatic == strconv.FormatBool(a.Automatic())) &&
		a.At >= f.since && (f.until == 0 || a.At <= f.until)
}

// ListAudit lists audit records, newest first, limited to the projects on which the caller has the route's role.
func (s *Handlers) ListAudit(c *rest.Call) error {
	l, err := c.Listing("audit")
	if err != nil {
		return err
	}
	f, err := parseAuditFilter(c)
	if err != nil {
		return err
	}
	format, err := rest.OneOf(c.Query, "format", []string{api.FormatCSV, api.FormatJSONLines})
	if err != nil {
		return err
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	operates := c.Rights.Role("").Covers(c.Route.Role)
	wanted := func(a *fsm.Audit) bool {
		return f.matches(a) && (operates || ofCurrentProject(state, a) && c.Rights.Role(a.Project).Covers(c.Route.Role))
	}
	if format != "" {
		return s.exportAudit(c, format, wanted)
	}
	n := allAudit
	if l.After == "" && operates && f == (auditFilter{}) {
		n = l.Limit + 1
	}
	// A record's cursor is its log index plus its position among the records of that index.
	p := &rest.Page[fsm.Audit]{Listing: l}
	var index uint64
	nth := 0
	for _, a := range c.Node.Audit(n) {
		if nth++; a.Index != index {
			index, nth = a.Index, 0
		}
		at := fmt.Sprintf("%020d %06d", ^a.Index, nth)
		if (l.After == "" || at > l.After) && wanted(&a) && !p.Add(a, at) {
			break
		}
	}
	return p.Respond(c)
}

// ofCurrentProject reports whether a record is about an existing project or one of its previews. Rights on a project are granted
// by name, so they do not extend to the records of a deleted project with that name.
func ofCurrentProject(state *fsm.State, a *fsm.Audit) bool {
	p := state.Project(fsm.ParentProject(a.Project))
	return p != nil && a.Index >= p.CreateIndex
}

// exportAudit writes all matching records in one response, newest first, as CSV or JSON lines.
func (s *Handlers) exportAudit(c *rest.Call, format string, wanted func(*fsm.Audit) bool) error {
	contentType, encoder := api.ContentTypeJSONLines, auditLines
	if format == api.FormatCSV {
		contentType, encoder = api.ContentTypeCSV, auditTable
	}
	return c.Attach(contentType, "audit."+format, func(w io.Writer) error {
		write := encoder(w)
		if err := write(nil); err != nil {
			return err
		}
		for _, a := range c.Node.Audit(allAudit) {
			if wanted(&a) {
				if err := write(&a); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// auditLines returns a function that writes a record as one line of JSON. A nil record starts the response, which may
// remain empty.
func auditLines(w io.Writer) func(*fsm.Audit) error {
	enc := json.NewEncoder(w)
	return func(a *fsm.Audit) error {
		if a == nil {
			_, err := w.Write(nil)
			return err
		}
		return enc.Encode(a)
	}
}

// auditTable returns a function that writes a record as a CSV row. A nil record writes the header.
func auditTable(w io.Writer) func(*fsm.Audit) error {
	out := csv.NewWriter(w)
	return func(a *fsm.Audit) error {
		row := []string{"time", "who", "token", "via", "address", "request", "action", "object", "project", "refused", "entry", "changes"}
		if a != nil {
			row = []string{a.At.Std().Format(time.RFC3339), a.Actor, a.Token, a.Via, a.Address, a.Request, string(a.Action), a.Object, a.Project, a.Refused, strconv.FormatUint(a.Index, 10), a.Changes}
			for i := range row {
				row[i] = cell(row[i])
			}
		}
		if err := out.Write(row); err != nil {
			return errs.New(errs.Internal, "failed to write a CSV row: %w", err)
		}
		out.Flush()
		return out.Error()
	}
}

// csvFormula matches text that a spreadsheet would evaluate as a formula. Some spreadsheets also start a new cell after
// a semicolon, tab or line break, regardless of quoting.
var csvFormula = regexp.MustCompile(`((?:^|[;\t\r\n]) *)([=+\-@\x{ff1d}\x{ff0b}\x{ff0d}\x{ff20}])`)

// cell escapes text so that spreadsheets do not evaluate it as a formula.
func cell(text string) string { return csvFormula.ReplaceAllString(text, "$1'$2") }
