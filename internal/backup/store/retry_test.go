package store

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestAnUploadOutlastsThrottling(t *testing.T) {
	for name, c := range map[string]struct {
		parameter string // identifies the throttled requests
		duration  time.Duration
		wantError bool
	}{
		"a part":               {"partNumber", time.Minute, false},
		"a part, for too long": {"partNumber", 2 * time.Minute, true},
		"the first request":    {"uploads", time.Minute, false},
	} {
		simulate(t, name, func(t *testing.T, b Bucket, n *network) {
			until := time.Now().Add(c.duration)
			n.intercept = func(r *http.Request) *http.Response {
				if r.URL.Query().Has(c.parameter) && time.Now().Before(until) {
					return response(http.StatusServiceUnavailable, "<Error><Code>SlowDown</Code></Error>")
				}
				return nil
			}
			if err := put(t, b); (err != nil) != c.wantError {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestAReadOutlastsThrottling(t *testing.T) {
	simulate(t, "a minute", func(t *testing.T, b Bucket, n *network) {
		until := time.Now().Add(time.Minute)
		n.intercept = func(*http.Request) *http.Response {
			if time.Now().Before(until) {
				return response(http.StatusServiceUnavailable, "<Error><Code>SlowDown</Code></Error>")
			}
			return nil
		}
		if got, err := read(t, b, "dir/file"); got != stored || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestARequestWithoutAResponseIsRepeatedAndFails(t *testing.T) {
	for method, call := range map[string]func(*testing.T, Bucket) error{
		http.MethodPut:    put,
		http.MethodDelete: func(t *testing.T, b Bucket) error { return b.Remove(t.Context(), "dir/file") },
	} {
		for _, stalls := range []int{1, 1000} {
			simulate(t, method, func(t *testing.T, b Bucket, n *network) {
				left := stalls
				n.intercept = func(r *http.Request) *http.Response {
					if r.Method == method && left > 0 {
						left--
						<-r.Context().Done()
					}
					return nil
				}
				if err := call(t, b); left == stalls || stalls == 1 && err != nil || stalls > 1 && !strings.Contains(fmt.Sprint(err), "no response for 5m") {
					t.Errorf("after %d stalled requests: %v", stalls-left, err)
				}
			})
		}
	}
}
