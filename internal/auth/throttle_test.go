package auth

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// fails makes attempts until it is rate limited, and returns how many were allowed.
func fails(g *Guard, a Attempt) (n int) {
	for ; n < 1000; n++ {
		if g.Begin(a) != nil {
			break
		}
	}
	return n
}

func TestAddressIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard()
		for i := range free { // regardless of the username
			if err := g.Begin(Attempt{Client: "a", Account: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
		}
		if err := g.Begin(Attempt{Client: "a", Account: "next"}); errs.CodeOf(err) != errs.TooMany {
			t.Fatalf("after %d wrong passwords: %v", free, err)
		}
		if err := g.Begin(Attempt{Client: "b", Account: "next"}); err != nil {
			t.Errorf("another address waits too: %v", err)
		}
		began, n := time.Now(), 0
		for time.Since(began) < time.Hour {
			n += fails(g, Attempt{Client: "a", Account: "next"})
			time.Sleep(time.Second)
		}
		if n < 50 || n > 70 {
			t.Errorf("it can try %d passwords an hour", n)
		}
		time.Sleep(forgetAfter)
		if n := fails(g, Attempt{Client: "a", Account: "other"}); n != free {
			t.Errorf("a quarter of an hour later it can fail %d times", n)
		}
	})
}

func TestAccountIsThrottledAndNeverLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard()
		for i := range attackThreshold {
			if err := g.Begin(Attempt{Client: fmt.Sprint("botnet ", i), Account: "ann"}); err != nil {
				t.Fatal(err)
			}
		}
		if err := g.Begin(Attempt{Client: "botnet next", Account: "ann"}); errs.CodeOf(err) != errs.TooMany {
			t.Errorf("a new address need not wait: %v", err)
		}
		if err := g.Begin(Attempt{Client: "home", Account: "ann", Known: "browser"}); err != nil {
			t.Errorf("her own browser has to wait: %v", err)
		}
		if err := g.Begin(Attempt{Client: "botnet next", Account: "otto"}); err != nil {
			t.Errorf("others have to wait: %v", err)
		}
		_ = g.Begin(Attempt{Client: "holiday", Account: "ann"}) // she is rate limited
		for range 20 {
			time.Sleep(time.Second)
			for i := range 50 { // the attempts continue
				_ = g.Begin(Attempt{Client: fmt.Sprint("botnet ", i), Account: "ann"})
			}
		}
		if err := g.Begin(Attempt{Client: "holiday", Account: "ann"}); err != nil {
			t.Errorf("she is kept out: %v", err)
		}
	})
}

func TestOwnAccountDoesNotResetThrottling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began, n := NewGuard(), time.Now(), 0
		for time.Since(began) < time.Hour {
			if own := (Attempt{Client: "a", Account: "mallory"}); g.Begin(own) == nil {
				g.Succeeded(own)
			}
			n += fails(g, Attempt{Client: "a", Account: "ann"})
			time.Sleep(time.Second)
		}
		if n > 70 {
			t.Errorf("between sign-ins of one's own %d passwords of another one can be tried", n)
		}
	})
}

func TestOwnFailedAttemptsAreReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, her := NewGuard(), Attempt{Client: "home", Account: "ann", Known: "browser"}
		if n := fails(g, her); n != free {
			t.Fatalf("she can fail %d times", n)
		}
		time.Sleep(time.Second)
		if err := g.Begin(her); err != nil {
			t.Fatal(err)
		}
		g.Succeeded(her)
		if n := fails(g, her); n != free {
			t.Errorf("after a right password she can fail %d times", n)
		}
	})
}

func TestWrongTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, refused := NewGuard(), 0
		for range freeTokens + 10 {
			if g.WrongToken("a") != nil {
				refused++
			}
		}
		if refused != 10 || g.WrongToken("b") != nil {
			t.Errorf("%d are refused, or another address is", refused)
		}
		time.Sleep(time.Second)
		if err := g.WrongToken("a"); err != nil {
			t.Errorf("a second later: %v", err)
		}
	})
}

func TestFailureCountersUseBoundedMemory(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard()
		guesser := Attempt{Client: "guesser", Account: "ann", Known: "x"}
		fails(g, guesser)
		for i := range 2 * maxCounters {
			_ = g.WrongToken(fmt.Sprint(i))
		}
		if len(g.counts) > maxCounters || g.Begin(guesser) == nil {
			t.Errorf("it has %d counts, or has forgotten who guesses", len(g.counts))
		}
	})
}

func TestClients(t *testing.T) {
	for address, want := range map[string]string{"198.51.100.4": "198.51.100.4", "::ffff:198.51.100.4": "198.51.100.4", "2001:db8::1": "2001:db8::/64", "2001:db8::ffff:1": "2001:db8::/64", "@": "@"} {
		if got := Client(address); got != want {
			t.Errorf("%s is %s", address, got)
		}
	}
}
