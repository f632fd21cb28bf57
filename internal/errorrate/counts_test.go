package errorrate

import (
	"math/rand/v2"
	"testing"
)

func TestOnlyAClearlyHigherRateIsWorse(t *testing.T) {
	for _, x := range []struct {
		name     string
		now, was Counts
		want     bool
	}{
		{"every request fails", Counts{100, 100}, Counts{100, 0}, true},
		{"a fifth of many requests fail", Counts{2000, 400}, Counts{2000, 20}, true},
		{"too few requests", Counts{99, 99}, Counts{10000, 0}, false},
		{"the predecessor had no requests", Counts{1000, 1000}, Counts{}, false},
		{"the predecessor was as bad", Counts{1000, 500}, Counts{1000, 480}, false},
		{"a small increase", Counts{1e6, 4e4}, Counts{1e6, 0}, false},
	} {
		if got := x.now.WorseThan(x.was); got != x.want {
			t.Errorf("%s: got %v", x.name, got)
		}
	}
}

func TestEqualRatesAreNeverWorse(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		rate, was, now := r.Float64(), Counts{}, Counts{}
		add := func(c *Counts) {
			if c.Responses++; r.Float64() < rate {
				c.Errors++
			}
		}
		for range r.IntN(1000) {
			add(&was)
		}
		for range 1000 { // the leader looks again and again
			if add(&now); now.WorseThan(was) {
				t.Fatalf("at a rate of %.2f, %v is worse than %v", rate, now, was)
			}
		}
	}
}
