package reconcile

// row counts how often in a row each of them was bad. The zero value is ready.
type row[K comparable] map[K]int

// bad counts once more and gives the count.
func (r *row[K]) bad(k K) int {
	if *r == nil {
		*r = row[K]{}
	}
	(*r)[k]++
	return (*r)[k]
}
