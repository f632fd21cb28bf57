package client

import (
	"iter"
	"net/url"
	"strconv"

	"kontiki/api"
)

// List selects one page of a list.
type List struct {
	Limit  int    // 1 to 200; 0 for the server's default
	Cursor string // NextCursor of the previous page
}

func (l List) values() url.Values {
	v := url.Values{}
	if l.Limit != 0 {
		v.Set("limit", strconv.Itoa(l.Limit))
	}
	setIf(v, "cursor", l.Cursor)
	return v
}

func setIf(v url.Values, name, value string) {
	if value != "" {
		v.Set(name, value)
	}
}

// All iterates over every item of a list and stops after an error. list fetches one page:
//
//	for p, err := range client.All(func(l client.List) (api.Page[fsm.Project], error) { return c.Projects(ctx, l) }) {
func All[T any](list func(List) (api.Page[T], error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		l := List{Limit: 200}
		for {
			page, err := list(l)
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}
			if l.Cursor = page.NextCursor; l.Cursor == "" {
				return
			}
		}
	}
}
