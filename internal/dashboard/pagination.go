package dashboard

import (
	"net/url"
	"strconv"
)

// perPage is the number of rows per page.
const perPage = 50

// pager holds the pagination of a list.
type pager struct {
	From, To, Of   int
	Previous, Next string // URLs of the adjacent pages; "" if there is none
}

// paged returns the items selected by the URL's page parameter.
func paged[T any](items []T, u *url.URL) ([]T, pager) {
	last := max(0, (len(items)-1)/perPage)
	n, err := strconv.Atoi(u.Query().Get("page"))
	if err != nil || n < 1 {
		n = 1
	}
	n = min(n-1, last)
	from, to := n*perPage, min((n+1)*perPage, len(items))
	p := pager{From: from + 1, To: to, Of: len(items)}
	if n > 0 {
		p.Previous = withQuery(u, "page", strconv.Itoa(n))
	}
	if n < last {
		p.Next = withQuery(u, "page", strconv.Itoa(n+2))
	}
	return items[from:to], p
}

func withQuery(u *url.URL, name, value string) string {
	q := u.Query()
	q.Set(name, value)
	return u.Path + "?" + q.Encode()
}
