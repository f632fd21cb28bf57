package monitor

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kontiki/fsm"
)

var projectBuckets = []float64{.001, .005, .025, .1, .25, 1, 2.5, 10}

// projectMetrics holds the request metrics of the projects that have received requests on this node.
type projectMetrics struct {
	requests *prometheus.CounterVec
	latency  *prometheus.HistogramVec

	mu     sync.RWMutex
	series map[projectClass]projectSeries // cached, because looking up the labels for each request would be too slow
}

// projectClass identifies the responses of one project whose status codes start with the same digit.
type projectClass struct {
	project string
	class   int
}

type projectSeries struct {
	requests prometheus.Counter
	latency  prometheus.Observer
}

func newProjectMetrics(r *prometheus.Registry) *projectMetrics {
	p := &projectMetrics{requests: newCounters("kontiki_project_requests_total"),
		latency: newHistograms("kontiki_project_response_seconds", projectBuckets), series: map[projectClass]projectSeries{}}
	r.MustRegister(p.requests, p.latency)
	return p
}

// ProjectRequest records a request to a project, with the time until its response started.
func (m *NodeMetrics) ProjectRequest(project string, status int, latency time.Duration) {
	p, key := m.projects, projectClass{project, status / 100}
	p.mu.RLock()
	s, ok := p.series[key]
	p.mu.RUnlock()
	if !ok {
		p.mu.Lock()
		s = projectSeries{p.requests.WithLabelValues(project, strconv.Itoa(key.class)+"xx"), p.latency.WithLabelValues(project)}
		p.series[key] = s
		p.mu.Unlock()
	}
	s.requests.Inc()
	s.latency.Observe(latency.Seconds())
}

// prune removes the series of deleted projects.
func (p *projectMetrics) prune(s *fsm.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key := range p.series {
		if s.Project(key.project) == nil {
			p.requests.DeleteLabelValues(key.project, strconv.Itoa(key.class)+"xx")
			p.latency.DeleteLabelValues(key.project)
			delete(p.series, key)
		}
	}
}
