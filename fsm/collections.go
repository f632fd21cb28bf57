package fsm

import "slices"

// with returns the sorted set with s added. It does not modify its argument.
func with(set []string, s string) []string {
	i, found := slices.BinarySearch(set, s)
	if found {
		return set
	}
	return slices.Insert(slices.Clone(set), i, s)
}

func without(set []string, s string) []string {
	return slices.DeleteFunc(slices.Clone(set), func(x string) bool { return x == s })
}

// collect returns the items of seq as a slice. A table must not be modified while it is being iterated.
func collect[T any](seq func(yield func(*T) bool)) []*T {
	return slices.Collect(seq)
}

func count[T any](seq func(yield func(*T) bool)) int {
	n := 0
	for range seq {
		n++
	}
	return n
}
