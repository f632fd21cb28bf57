package harness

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

// RequestLoad sends requests at a fixed rate, each on a new connection and without retries.
type RequestLoad struct {
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	Done     int
	Slowest  time.Duration
	Failures []string
}

// StartRequests requests a project's page every 25 ms, taking the addresses and the methods in turn. It returns once some
// have completed.
func StartRequests(t *testing.T, project string, addrs []string, methods ...string) *RequestLoad {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	l := &RequestLoad{stop: stop}
	client := &http.Client{Timeout: 30 * time.Second, Transport: NoKeepAlive.Transport}
	l.running.Go(func() {
		tick := time.NewTicker(25 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			l.running.Go(func() { l.send(client, methods[i/len(addrs)%len(methods)], addrs[i%len(addrs)], Host(project)) })
			<-tick.C
		}
	})
	t.Cleanup(func() { stop(); l.running.Wait() })
	l.AwaitMore(t)
	return l
}

func (l *RequestLoad) send(client *http.Client, method, addr, host string) {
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
	l.Done, l.Slowest = l.Done+1, max(l.Slowest, time.Since(began))
	if err != nil {
		l.Failures = append(l.Failures, fmt.Sprintf("%s %s at %s: %v", began.Format("15:04:05.000"), method, addr, err))
	}
}

// AwaitMore waits until 20 more requests have completed.
func (l *RequestLoad) AwaitMore(t *testing.T) {
	t.Helper()
	done := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.Done
	}
	want := done() + 20
	Await(t, "more requests complete", time.Minute, func() error {
		if got := done(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// Finish stops the load once more requests have completed, and fails the test if any request failed.
func (l *RequestLoad) Finish(t *testing.T) {
	t.Helper()
	l.AwaitMore(t)
	l.stop()
	l.running.Wait()
	if len(l.Failures) > 0 {
		t.Errorf("%d of %d requests failed, starting with:\n%s", len(l.Failures), l.Done, strings.Join(l.Failures[:min(5, len(l.Failures))], "\n"))
	}
}
