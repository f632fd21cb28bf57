package monitor

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// NodeMetrics holds the metrics that are recorded as events happen; the collector reads the others at scrape time. It
// is safe for concurrent use.
type NodeMetrics struct {
	registry *prometheus.Registry
	requests *prometheus.HistogramVec
	passes   *prometheus.HistogramVec
	sync     *prometheus.HistogramVec
	synced   sync.Once
	projects *projectMetrics
	series   sync.Map // caches a prometheus.Observer per series, because a label lookup can take longer than the request itself
}

// series identifies the requests with one method, route and status code.
type series struct {
	method, route string
	code          int
}

// Label values for the kinds of reconciliation pass.
const (
	passFull    = "full"
	passChanges = "changes"
)

var (
	fastBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1}
	apiBuckets  = []float64{.001, .005, .025, .1, .5, 2.5, 10, 60}
	longBuckets = []float64{.1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 900, 1800}
)

// NewNodeMetrics returns an empty NodeMetrics.
func NewNodeMetrics() *NodeMetrics {
	m := &NodeMetrics{registry: prometheus.NewRegistry(),
		requests: newHistograms("kontiki_api_request_duration_seconds", apiBuckets),
		passes:   newHistograms("kontiki_pass_duration_seconds", fastBuckets),
		sync:     newHistograms("kontiki_log_sync_duration_seconds", fastBuckets),
	}
	m.registry.MustRegister(m.requests, m.passes, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.projects = newProjectMetrics(m.registry)
	m.passes.WithLabelValues(passFull)
	m.passes.WithLabelValues(passChanges)
	return m
}

func newHistograms(name string, buckets []float64) *prometheus.HistogramVec {
	m := metrics[name]
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: m.Help, Buckets: buckets}, m.Labels)
}

func newCounters(name string) *prometheus.CounterVec {
	m := metrics[name]
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: m.Help}, m.Labels)
}

// Pass records a reconciliation pass. A full pass queries all nodes; other passes cover only changes.
func (m *NodeMetrics) Pass(took time.Duration, full bool) {
	kind := passChanges
	if full {
		kind = passFull
	}
	m.passes.WithLabelValues(kind).Observe(took.Seconds())
}

// Sync records the duration of a Raft log fsync. The metric is omitted until the first call.
func (m *NodeMetrics) Sync(took time.Duration) {
	m.synced.Do(func() { m.registry.MustRegister(m.sync) })
	m.sync.WithLabelValues().Observe(took.Seconds())
}

// Request records an API request. It is labelled by route, not path, to bound cardinality; unmatched requests share one
// route.
func (m *NodeMetrics) Request(method, route string, code int, took time.Duration) {
	at := series{method, route, code}
	known, ok := m.series.Load(at)
	if !ok {
		known, _ = m.series.LoadOrStore(at, m.requests.WithLabelValues(method, route, strconv.Itoa(code)))
	}
	known.(prometheus.Observer).Observe(took.Seconds())
}
