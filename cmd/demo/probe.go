package demo

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/internal/base/loop"
)

const (
	probeWorkers = 8
	probePause   = 25 * time.Millisecond // delay between a worker's requests, for a total of 320 requests/s
	probeTimeout = 5 * time.Second
)

// probe requests pages continuously, like a round-robin load balancer: a refused or broken connection is retried once
// on the next node. A request fails unless it gets status 200 and exactly the body of the release that the response
// names.
//
// Its counters may be read at any time.
type probe struct {
	host     string
	nodes    []string // ingress addresses
	versions [2]version
	http     *http.Client
	sent     atomic.Int64
	retried  atomic.Int64
	seen     [2]atomic.Int64 // responses per version

	mu        sync.Mutex
	failures  []string
	release   map[string]int // index in versions of the site that each release served
	responses map[string]int // responses per release

	run struct {
		began  time.Time
		cancel context.CancelFunc
		wg     sync.WaitGroup
	}
}

func newProbe(host string, nodes []*process, versions [2]version) *probe {
	p := &probe{host: host, versions: versions, release: map[string]int{}, responses: map[string]int{},
		http: &http.Client{Timeout: probeTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: probeWorkers}}}
	for _, n := range nodes {
		p.nodes = append(p.nodes, n.ingress)
	}
	return p
}

// start runs the workers until stop is called.
func (p *probe) start() {
	ctx, cancel := context.WithCancel(context.Background())
	p.run.began, p.run.cancel = time.Now(), cancel
	paths := p.versions[0].paths()
	for w := range probeWorkers {
		p.run.wg.Go(func() {
			i := w
			for range loop.AfterEvery(ctx, probePause) {
				p.request(paths[i%len(paths)], i)
				i += probeWorkers
			}
		})
	}
}

// stop stops the probe and waits for in-flight requests.
func (p *probe) stop() {
	if p.run.cancel == nil {
		return
	}
	p.run.cancel()
	p.run.wg.Wait()
	p.http.CloseIdleConnections()
}

// duration returns how long the probe has been running.
func (p *probe) duration() time.Duration { return time.Since(p.run.began) }

func (p *probe) request(path string, turn int) {
	p.sent.Add(1)
	first := p.nodes[turn%len(p.nodes)]
	a, err := p.get(first, path)
	if err != nil {
		p.retried.Add(1)
		second := p.nodes[(turn+1)%len(p.nodes)]
		retried, again := p.get(second, path)
		if again != nil {
			p.fail("%s: %v; the retry on the next node also failed: %v", path, err, again)
			return
		}
		a = retried
	}
	if problem := p.check(path, a); problem != "" {
		p.fail("%s from %s: %s", path, a.node, problem)
	}
}

// page is a node's response.
type page struct {
	node    string // address
	by      string // name of the node that served the content
	release string
	status  int
	body    []byte
}

// get requests a page from one node. An error means that the connection was refused or broke.
func (p *probe) get(node, path string) (page, error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+node+path, nil)
	if err != nil {
		return page{}, err
	}
	req.Host = p.host
	res, err := p.http.Do(req)
	if err != nil {
		return page{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return page{}, err
	}
	return page{node: node, by: res.Header.Get("Kontiki-Node"), release: res.Header.Get("Kontiki-Release"), status: res.StatusCode, body: body}, nil
}

// check returns what is wrong with a response, or "".
func (p *probe) check(path string, a page) string {
	if a.status != http.StatusOK {
		return fmt.Sprintf("status %d: %.200s", a.status, a.body)
	}
	for i, e := range p.versions {
		if !bytes.Equal(a.body, e.pages[path]) {
			continue
		}
		p.seen[i].Add(1)
		p.mu.Lock()
		defer p.mu.Unlock()
		if known, ok := p.release[a.release]; ok && known != i {
			return fmt.Sprintf("release %s served files from both versions of the site", a.release)
		}
		p.release[a.release] = i
		p.responses[a.release]++
		return ""
	}
	return fmt.Sprintf("the response from release %q matches neither version of the site", a.release)
}

func (p *probe) fail(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = append(p.failures, fmt.Sprintf(format, args...))
}

// responsesFrom returns the number of responses from a release so far.
func (p *probe) responsesFrom(release string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.responses[release]
}

// failed returns the failures so far.
func (p *probe) failed() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.failures...)
}
