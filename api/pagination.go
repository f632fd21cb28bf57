package api

// Page is one page of a list. NextCursor is the cursor for requesting the next page, and is empty on the last page.
type Page[T any] struct {
	Items      []T    `json:"items"`
	NextCursor string `json:"next_cursor,omitempty"`
	// History describes the part of the list that is no longer in the cluster state. It is nil if the cluster state holds
	// the whole list.
	History *History `json:"history,omitempty"`
}
