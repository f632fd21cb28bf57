package harness

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// Prober simulates users behind a load balancer who continuously request a project's home page. They use the nodes
// round-robin and try the next node if a connection fails. Any response other than the page of an allowed version is a
// failure.
type Prober struct {
	Host    string
	nodes   []*Node
	workers int
	tries   int // nodes tried per request
	quit    chan struct{}
	wg      sync.WaitGroup
	tickers []*time.Ticker // one per worker

	mu       sync.Mutex
	allowed  map[string]bool
	asking   int // requests in flight
	requests int
	waited   time.Duration // total time waiting for responses
	failures []string
}

// Probe starts a prober. Each worker sends one request per pause interval.
func Probe(t testing.TB, c *Cluster, project string, workers int, pause time.Duration) *Prober {
	p := &Prober{Host: Host(project), nodes: c.Nodes, workers: workers, tries: 2, quit: make(chan struct{}), allowed: map[string]bool{}}
	for i := range workers {
		tick := time.NewTicker(pause)
		p.tickers = append(p.tickers, tick)
		p.wg.Go(func() { p.work(i, tick) })
	}
	t.Cleanup(p.Stop)
	return p
}

func (p *Prober) Stop() {
	select {
	case <-p.quit:
	default:
		close(p.quit)
	}
	p.wg.Wait()
}

func (p *Prober) work(turn int, tick *time.Ticker) {
	transport := &http.Transport{MaxIdleConnsPerHost: 2}
	defer transport.CloseIdleConnections()
	c := &http.Client{Timeout: 30 * time.Second, Transport: transport} // responses can be slow on a busy machine
	defer tick.Stop()
	for {
		select {
		case <-p.quit:
			return
		case <-tick.C:
		}
		turn++
		p.ask(c, turn)
	}
}

func (p *Prober) ask(c *http.Client, turn int) {
	p.mu.Lock()
	before, most := p.allowed, p.tries
	if len(before) > 0 {
		p.asking++
	}
	p.mu.Unlock()
	if len(before) == 0 {
		return
	}
	began := time.Now()
	var tries []string
	for try := range most {
		n := p.nodes[(turn+try)%len(p.nodes)]
		status, body, err := Fetch(c, n, p.Host)
		if err == nil && status == http.StatusOK && p.allows(before, body) {
			p.count(time.Since(began), "")
			return
		}
		tries = append(tries, fmt.Sprintf("%s: status %d, body %.200q, %v", n.Name, status, body, err))
		if err == nil {
			break
		}
	}
	p.count(time.Since(began), fmt.Sprintf("%s after %s: %s", began.Format("15:04:05.000"), time.Since(began).Round(time.Millisecond), strings.Join(tries, "; ")))
}

func (p *Prober) allows(before map[string]bool, body string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return before[body] || p.allowed[body]
}

func (p *Prober) count(waited time.Duration, failure string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests, p.asking, p.waited = p.requests+1, p.asking-1, p.waited+waited
	if failure != "" {
		p.failures = append(p.failures, failure)
	}
}

// Allow sets the allowed versions. The first call starts the requests.
func (p *Prober) Allow(versions ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.allowed = map[string]bool{}
	for _, v := range versions {
		p.allowed[v] = true
	}
}

// Rest pauses the users until the next call to allow, and waits for requests in flight.
func (p *Prober) Rest(t testing.TB) {
	t.Helper()
	p.Allow()
	Await(t, "the users have their answers", time.Minute, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.asking > 0 {
			return fmt.Errorf("%d wait", p.asking)
		}
		return nil
	})
}

// AlsoAllow allows one more version from now on.
func (p *Prober) AlsoAllow(version string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	allowed := maps.Clone(p.allowed)
	allowed[version] = true
	p.allowed = allowed
}

// SetAttempts sets how many nodes a request tries before it fails. The default is two.
func (p *Prober) SetAttempts(nodes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tries = nodes
}

// Check reports every request that has failed since the last check, and returns the number of requests. It waits for at
// least one.
func (p *Prober) Check(t testing.TB) (requests int) {
	t.Helper()
	Await(t, "somebody asks for the site", 20*time.Second, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.requests == 0 {
			return errors.New("nobody has")
		}
		return nil
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, f := range p.failures {
		if i == 10 {
			t.Errorf("and %d more", len(p.failures)-i)
			break
		}
		t.Errorf("a request failed: %s", f)
	}
	requests = p.requests
	p.requests, p.waited, p.failures = 0, 0, nil
	return requests
}
