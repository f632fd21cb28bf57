package reconcile

// streak counts consecutive failures by key. The zero value is ready to use.
type streak[K comparable] map[K]int

// bad records another failure and returns the count.
func (r *streak[K]) bad(k K) int {
	if *r == nil {
		*r = streak[K]{}
	}
	(*r)[k]++
	return (*r)[k]
}
