package reconcile

// row counts consecutive failures by key. The zero value is ready to use.
type row[K comparable] map[K]int

// bad records another failure and returns the count.
func (r *row[K]) bad(k K) int {
	if *r == nil {
		*r = row[K]{}
	}
	(*r)[k]++
	return (*r)[k]
}
