package rest

import (
	"encoding/base64"
	"iter"
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// MarkHistory sets the header that reports whether the response includes data from the mirror, or that the mirror was
// unavailable.
func (c *Call) MarkHistory(h *api.History) {
	switch {
	case h == nil:
	case !h.Available:
		c.Writer.Header().Set(api.HeaderHistory, api.HistoryUnavailable)
	case len(h.Items) > 0:
		c.Writer.Header().Set(api.HeaderHistory, api.HistoryMirror)
	}
}

const (
	defaultLimit = 50
	maxLimit     = 200
)

// Listing holds the pagination parameters of a request.
type Listing struct {
	kind  string // identifies the list, so that a cursor from another list is rejected
	Limit int
	After string // last position of the previous page; "" for the first page
}

func (c *Call) Listing(kind string) (Listing, error) {
	l := Listing{kind: kind}
	var err error
	if l.Limit, err = c.Query.Number("limit", defaultLimit, 1, maxLimit); err != nil {
		return l, err
	}
	cursor, ok := c.Query["cursor"]
	if !ok {
		return l, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(cursor)
	after, ours := strings.CutPrefix(string(b), kind+":")
	if err != nil || !ours || after == "" || !fsm.Printable(after) {
		return l, errs.New(errs.Invalid, "the cursor is not valid for this list").WithField("cursor").
			WithHint("use next_cursor from the previous response, or omit it to start at the beginning")
	}
	l.After = after
	return l, nil
}

// Page collects one page of a list. Call add with each item in order until it returns false.
type Page[T any] struct {
	Listing
	Items []T
	Last  string // cursor of the last item
	More  bool

	History *api.History
}

// Add appends the item at list position at. It returns false if the page is already full.
func (p *Page[T]) Add(item T, at string) bool {
	if len(p.Items) == p.Limit {
		p.More = true
		return false
	}
	p.Items = append(p.Items, item)
	p.Last = at
	return true
}

// Part returns the collected page.
func (p *Page[T]) Part() api.Page[T] {
	out := api.Page[T]{Items: p.Items, History: p.History}
	if out.Items == nil {
		out.Items = []T{}
	}
	if p.More {
		out.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(p.kind + ":" + p.Last))
	}
	return out
}

// Respond writes the page as the response.
func (p *Page[T]) Respond(c *Call) error {
	c.MarkHistory(p.History)
	return c.Reply(http.StatusOK, p.Part())
}

// List responds with one page of a list. all must be sorted by position. show returns an object's item and its position,
// and whether the caller may see it.
func List[O, T any](c *Call, kind string, all iter.Seq[O], show func(O) (item T, position string, visible bool)) error {
	l, err := c.Listing(kind)
	if err != nil {
		return err
	}
	p := &Page[T]{Listing: l}
	for o := range all {
		if item, at, visible := show(o); visible && at > l.After && !p.Add(item, at) {
			break
		}
	}
	return p.Respond(c)
}
