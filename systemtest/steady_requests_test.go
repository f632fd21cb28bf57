package systemtest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// requestLoad sends requests at a fixed rate, each on a new connection and without retries.
type requestLoad struct {
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	done     int
	slowest  time.Duration
	failures []string
}

// startRequests requests a project's page every 25 ms, taking the addresses and the methods in turn. It returns once some
// have completed.
func startRequests(t *testing.T, project string, addrs []string, methods ...string) *requestLoad {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	l := &requestLoad{stop: stop}
	client := &http.Client{Timeout: 30 * time.Second, Transport: noKeepAlive.Transport}
	l.running.Go(func() {
		tick := time.NewTicker(25 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			l.running.Go(func() { l.send(client, methods[i/len(addrs)%len(methods)], addrs[i%len(addrs)], host(project)) })
			<-tick.C
		}
	})
	t.Cleanup(func() { stop(); l.running.Wait() })
	l.awaitMore(t)
	return l
}

func (l *requestLoad) send(client *http.Client, method, addr, host string) {
	began := time.Now()
	err := func() error {
		var body io.Reader
		if method == http.MethodPost {
			body = strings.NewReader("once")
		}
		req, err := http.NewRequest(method, "http://"+addr+"/", body)
		if err != nil {
			return err
		}
		req.Host = host
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if _, err = io.Copy(io.Discard, res.Body); err == nil && res.StatusCode != http.StatusOK {
			err = fmt.Errorf("status %d", res.StatusCode)
		}
		return err
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done, l.slowest = l.done+1, max(l.slowest, time.Since(began))
	if err != nil {
		l.failures = append(l.failures, fmt.Sprintf("%s %s at %s: %v", began.Format("15:04:05.000"), method, addr, err))
	}
}

// awaitMore waits until 20 more requests have completed.
func (l *requestLoad) awaitMore(t *testing.T) {
	t.Helper()
	done := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.done
	}
	want := done() + 20
	await(t, "more requests complete", time.Minute, func() error {
		if got := done(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// finish stops the load once more requests have completed, and fails the test if any request failed.
func (l *requestLoad) finish(t *testing.T) {
	t.Helper()
	l.awaitMore(t)
	l.stop()
	l.running.Wait()
	if len(l.failures) > 0 {
		t.Errorf("%d of %d requests failed, starting with:\n%s", len(l.failures), l.done, strings.Join(l.failures[:min(5, len(l.failures))], "\n"))
	}
}
