package rules

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"kontiki/errs"
	"kontiki/fsm"
)

// quick returns a password hash that is cheap to verify.
func quick(t testing.TB, password string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return string(hash)
}

func TestAccess(t *testing.T) {
	users := map[string]string{"team": quick(t, "open sesame"), "press": quick(t, "pass: with colon")}
	networks := []string{"10.0.0.0/8", "2001:db8::/32", "192.0.2.1"}
	both, only, inside := fsm.Access{Users: users, Networks: networks}, fsm.Access{Users: users}, fsm.Access{Networks: networks}
	for _, tt := range []struct {
		name           string
		access         fsm.Access
		client         string
		user, password string
		status         int  // 0 if the request is allowed
		kept           bool // whether the Authorization header is kept
	}{
		{"everybody", fsm.Access{}, "198.51.100.1", "any", "thing", 0, true},
		{"no password", only, "198.51.100.1", "", "", 401, false},
		{"a password", only, "198.51.100.1", "team", "open sesame", 0, false},
		{"with a colon", only, "198.51.100.1", "press", "pass: with colon", 0, false},
		{"a wrong one", only, "198.51.100.1", "team", "open", 401, false},
		{"another user's", only, "198.51.100.1", "press", "open sesame", 401, false},
		{"an unknown user", only, "198.51.100.1", "nobody", "open sesame", 401, false},
		{"an unknown user with the password that stands in", only, "198.51.100.1", "nobody", "pass: with colon", 401, false},
		{"a network", inside, "10.1.2.3", "", "", 0, false},
		{"a network in the other form", inside, "::ffff:10.1.2.3", "", "", 0, false},
		{"an address", inside, "192.0.2.1", "", "", 0, false},
		{"outside", inside, "192.0.2.2", "", "", 403, false},
		{"outside with a password", inside, "192.0.2.2", "team", "open sesame", 403, false},
		{"either: inside", both, "2001:db8::1", "", "", 0, false},
		{"either: a password", both, "192.0.2.2", "team", "open sesame", 0, false},
		{"either: neither", both, "192.0.2.2", "", "", 401, false},
		{"inside with our password", both, "10.1.2.3", "team", "open sesame", 0, false},
		{"inside with the application's own", both, "10.1.2.3", "team", "the application's", 0, true},
		{"inside with a user of the application", both, "10.1.2.3", "admin", "x", 0, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			req := httptest.NewRequest(http.MethodGet, "http://app.example.org/x", nil)
			if tt.user != "" {
				req.SetBasicAuth(tt.user, tt.password)
			}
			res := ask(New(fsm.Edge{Access: tt.access}), req, netip.MustParseAddr(tt.client))
			if res == nil {
				if tt.status != 0 || (req.Header.Get("Authorization") != "") != tt.kept {
					t.Errorf("goes on with %v", req.Header)
				}
				return
			}
			realm := res.Header.Get("WWW-Authenticate")
			if res.StatusCode != tt.status || (tt.status == 401) != (realm == `Basic realm="app.example.org", charset="UTF-8"`) || res.Header.Get("Cache-Control") != "no-store" {
				t.Errorf("%d %v", res.StatusCode, res.Header)
			}
			var problem struct{ Error errs.Error }
			if err := json.NewDecoder(res.Body).Decode(&problem); err != nil || errs.Status(problem.Error.Code) != tt.status || problem.Error.Hint == "" {
				t.Errorf("%+v, %v", problem, err)
			}
		})
	}
}

// Otherwise a browser would prompt for the password once per host.
func TestHostRedirectPrecedesAuthentication(t *testing.T) {
	r := New(fsm.Edge{Access: fsm.Access{Users: map[string]string{"team": quick(t, "x")}},
		Redirects: redirectsOf("www.example.org", "https://example.org", "example.net/*", "https://example.org/:splat", "/secret", "https://secret.example.org/token")})
	for address, status := range map[string]int{"http://www.example.org/a": 308, "http://example.net/secret": 308, "http://example.org/secret": 401} {
		res := ask(r, httptest.NewRequest(http.MethodGet, address, nil), somebody)
		if res == nil || res.StatusCode != status || status == 401 && res.Header.Get("Location") != "" {
			t.Errorf("%s: %+v", address, res)
		}
	}
}

func TestBrowsersGetAnErrorPage(t *testing.T) {
	req := httptest.NewRequest(http.MethodGet, "http://app.example.org/", nil)
	req.Header.Set("Accept", "text/html,*/*")
	res := ask(New(fsm.Edge{Access: fsm.Access{Networks: []string{"10.0.0.0/8"}}}), req, somebody)
	body, err := io.ReadAll(res.Body)
	if err != nil || !strings.HasPrefix(res.Header.Get("Content-Type"), "text/html") || !strings.Contains(string(body), "192.0.2.7") {
		t.Errorf("%v %s %v", res.Header, body, err)
	}
}

func TestPasswordCheckIsCached(t *testing.T) {
	hash := quick(t, "right")
	synctest.Test(t, func(t *testing.T) {
		c := newChecker()
		for password, want := range map[string]bool{"right": true, "wrong": false} {
			for _, name := range []string{"a", "b"} {
				if got, err := c.check(t.Context(), somebody, name, hash, password); got != want || err != nil {
					t.Fatalf("%s: %v, %v", password, got, err)
				}
			}
			d := c.digest("a", hash, password)
			time.Sleep(cacheTTL - time.Second) // virtual time
			if right, known := c.cached(d); right != want || !known {
				t.Errorf("%s is forgotten too soon", password)
			}
			time.Sleep(time.Second)
			if _, known := c.cached(d); known {
				t.Errorf("%s is remembered for too long", password)
			}
		}
		if len(c.waiting) != 0 || c.locks.Held() != 0 {
			t.Errorf("left behind: %v, %d", c.waiting, c.locks.Held())
		}
	})
	a, b := newChecker(), newChecker()
	if a.digest("a", hash, "right") == b.digest("a", hash, "right") {
		t.Error("another process can make the digest")
	}
	if a.digest("ab", "c", "d") == a.digest("a", "bc", "d") {
		t.Error("two users have one digest")
	}
}

func TestPasswordCacheIsBounded(t *testing.T) {
	c := newChecker()
	right := c.digest("team", "hash", "right")
	c.remember(right, true)
	for i := range 3 * maxCached {
		c.remember([32]byte{byte(i), byte(i >> 8), byte(i >> 16), 1}, false)
		if len(c.known) > maxCached {
			t.Fatalf("%d passwords are remembered", len(c.known))
		}
	}
	if _, known := c.cached(right); !known {
		t.Error("guesses have driven out a password that is right")
	}
	for i := range 2 * maxCached {
		c.remember([32]byte{byte(i), byte(i >> 8), byte(i >> 16), 2}, true)
	}
	if len(c.known) > maxCached {
		t.Errorf("%d passwords are remembered", len(c.known))
	}
}

// A client that guesses passwords gets one check at a time, so that other clients are still served.
func TestGuessingDoesNotStarveOtherClients(t *testing.T) {
	hash := quick(t, "right")
	synctest.Test(t, func(t *testing.T) {
		c := newChecker()
		c.queue = c.locks.Semaphore(2)
		guesser, other := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8:0:1::1")
		release, err := c.locks.Exclusive(t.Context(), origin(guesser), c.queue) // a guess that never finishes
		if err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		late := make(chan error, maxWaiting)
		for i := range maxWaiting {
			all.Go(func() {
				_, err := c.check(t.Context(), guesser.Next(), "team", hash, strings.Repeat("x", i))
				late <- err
			})
		}
		synctest.Wait()
		if _, err := c.check(t.Context(), guesser, "team", hash, "one more"); err != errOverloaded {
			t.Errorf("one more guess: %v", err)
		}
		if right, err := c.check(t.Context(), other, "team", hash, "right"); !right || err != nil {
			t.Errorf("somebody else: %v, %v", right, err)
		}
		all.Wait() // until they time out
		for range maxWaiting {
			if err := <-late; err == nil {
				t.Error("a guess was checked beside another of the same client")
			}
		}
		release()
	})
}

func TestHashPassword(t *testing.T) {
	hash, err := HashPassword("open sesame")
	if err != nil {
		t.Fatal(err)
	}
	spec := fsm.DefaultSpec()
	spec.Edge.Access.Users = map[string]string{"team": hash}
	if err := spec.Validate(); err != nil {
		t.Errorf("the state does not take it: %v", err)
	}
	if right, err := newChecker().check(t.Context(), somebody, "team", hash, "open sesame"); !right || err != nil {
		t.Errorf("%v, %v", right, err)
	}
	if _, err := HashPassword(strings.Repeat("x", 73)); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a long one: %v", err)
	}
}
