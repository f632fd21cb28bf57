package httpapi

import (
	"encoding/base64"
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

const (
	defaultLimit = 50
	maxLimit     = 200
)

// listing holds the pagination parameters of a request.
type listing struct {
	kind  string // identifies the list, so that a cursor from another list is rejected
	limit int
	after string // last position of the previous page; "" for the first page
}

func (c *call) listing(kind string) (listing, error) {
	l := listing{kind: kind}
	var err error
	if l.limit, err = c.query.number("limit", defaultLimit, 1, maxLimit); err != nil {
		return l, err
	}
	cursor, ok := c.query["cursor"]
	if !ok {
		return l, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(cursor)
	after, ours := strings.CutPrefix(string(b), kind+":")
	if err != nil || !ours || after == "" || !fsm.Printable(after) {
		return l, errs.New(errs.Invalid, "the cursor is not valid for this list").WithField("cursor").
			WithHint("use next_cursor from the previous response, or omit it to start at the beginning")
	}
	l.after = after
	return l, nil
}

// page collects one page of a list. Call add with each item in order until it returns false.
type page[T any] struct {
	listing
	items []T
	last  string // cursor of the last item
	more  bool

	history *api.History
}

// add appends the item at list position at. It returns false if the page is already full.
func (p *page[T]) add(item T, at string) bool {
	if len(p.items) == p.limit {
		p.more = true
		return false
	}
	p.items = append(p.items, item)
	p.last = at
	return true
}

// part returns the collected page.
func (p *page[T]) part() api.Page[T] {
	out := api.Page[T]{Items: p.items, History: p.history}
	if out.Items == nil {
		out.Items = []T{}
	}
	if p.more {
		out.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(p.kind + ":" + p.last))
	}
	return out
}

// respond writes the page as the response.
func (p *page[T]) respond(c *call) error {
	c.markHistory(p.history)
	return c.reply(http.StatusOK, p.part())
}
