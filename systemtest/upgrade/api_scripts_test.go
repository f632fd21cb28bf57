package upgrade

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// script simulates an API client behind a load balancer. It writes a number to its project, reads it back through any
// node, and reads other objects.
type script struct {
	balancer *harness.Node
	token    string
	project  string
	client   *http.Client
	tries    atomic.Int32 // attempts per request when the connection fails
	quit     chan struct{}
	wg       sync.WaitGroup

	mu       sync.Mutex
	written  int    // the last number that was accepted
	index    string // log index from the last response
	requests int
	failures []string
}

// runScripts starts scripts that each have a project.
func runScripts(t *testing.T, c *harness.Cluster, b *harness.Balancer, number int) []*script {
	t.Helper()
	all := make([]*script, number)
	for i := range all {
		s := &script{balancer: b.API, token: c.Token, project: fmt.Sprintf("script-%d", i), quit: make(chan struct{}),
			client: &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{}}}
		d, err := c.Client(t).CreateProject(t.Context(), api.ProjectCreate{Name: s.project})
		if err != nil {
			t.Fatal(err)
		}
		s.index = fmt.Sprint(d.ModifyIndex)
		s.tries.Store(1)
		s.wg.Go(func() { s.run(i) })
		t.Cleanup(s.stop)
		all[i] = s
	}
	return all
}

func (s *script) stop() {
	select {
	case <-s.quit:
	default:
		close(s.quit)
	}
	s.wg.Wait()
	s.client.CloseIdleConnections()
}

func (s *script) run(turn int) {
	reads := []string{"/api/projects", "/api/deployments?limit=5", "/api/cluster", "/api/repairs?limit=5", "/api/projects/" + s.project + "?consistent=true"}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for n := 1; ; n++ {
		select {
		case <-s.quit:
			return
		case <-tick.C:
		}
		s.note(s.write(n))
		s.note(s.readBack())
		_, err := s.ask(http.MethodGet, reads[(turn+n)%len(reads)], "")
		s.note(err)
	}
}

func (s *script) write(n int) error {
	_, err := s.ask(http.MethodPatch, "/api/projects/"+s.project, fmt.Sprintf(`{"metadata":{"n":"%d"}}`, n))
	if err == nil {
		s.written = n
	}
	return err
}

// readBack checks that a node returns the last write. The request specifies the log index that the node must have
// applied.
func (s *script) readBack() error {
	body, err := s.ask(http.MethodGet, "/api/projects/"+s.project, "")
	if err != nil {
		return err
	}
	var p fsm.Project
	if err := json.Unmarshal(body, &p); err != nil {
		return err
	}
	if got := p.Metadata["n"]; got != fmt.Sprint(s.written) && s.written > 0 {
		return fmt.Errorf("%s has the number %q, %d was written", s.project, got, s.written)
	}
	return nil
}

// ask sends a request and expects status 200. If the connection fails, it retries with the same idempotency key.
func (s *script) ask(method, path, body string) ([]byte, error) {
	began, key := time.Now(), rand.Text()
	var res *http.Response
	var err error
	for range s.tries.Load() {
		if res, err = s.send(method, path, body, key); err == nil {
			break
		}
	}
	fail := func(what string, args ...any) error {
		return fmt.Errorf("%s %s at %s, after %s: %s", method, path, began.Format("15:04:05.000"), time.Since(began).Round(time.Millisecond), fmt.Sprintf(what, args...))
	}
	if err != nil {
		return nil, fail("%v", err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		return nil, fail("status %d of %s: %.500s %v", res.StatusCode, res.Header.Get("X-Served-By"), b, err)
	}
	if index := res.Header.Get(api.HeaderIndex); len(index) > len(s.index) || len(index) == len(s.index) && index > s.index {
		s.index = index
	}
	return b, nil
}

func (s *script) send(method, path, body, key string) (*http.Response, error) {
	req, err := http.NewRequest(method, "http://"+s.balancer.APIAddr+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+s.token)
	req.Header.Set(api.HeaderMinIndex, s.index)
	if body != "" {
		req.Header.Set("Content-Type", api.ContentTypeJSON)
		req.Header.Set(api.HeaderKey, key)
	}
	return s.client.Do(req)
}

func (s *script) note(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	if err != nil {
		s.failures = append(s.failures, err.Error())
	}
}

// check reports every request that has failed since the last check, and returns the number of requests sent.
func (s *script) check(t *testing.T) int {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, f := range s.failures {
		if i == 5 {
			t.Errorf("and %d more", len(s.failures)-i)
			break
		}
		t.Errorf("a script's request failed: %s", f)
	}
	requests := s.requests
	s.requests, s.failures = 0, nil
	return requests
}
