package monitor

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"kontiki/fsm"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// NodeMetrics are what this node measures as it happens. What is read at each scrape is the collector's. Its methods may be called
// by any number of goroutines.
type NodeMetrics struct {
	registry *prometheus.Registry
	requests *prometheus.HistogramVec
	passes   *prometheus.HistogramVec
	sync     *prometheus.HistogramVec
	synced   sync.Once
	series   sync.Map // series to prometheus.Observer: finding one by its labels costs more than many a request
}

// series is what one route answered with one code.
type series struct {
	method, route string
	code          int
}

// The kinds of passes.
const (
	passFull    = "full"
	passChanges = "changes"
)

var (
	fastBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1}
	apiBuckets  = []float64{.001, .005, .025, .1, .5, 2.5, 10, 60}
	longBuckets = []float64{.1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 900, 1800}
)

// NewNodeMetrics makes one in which nothing is counted yet.
func NewNodeMetrics() *NodeMetrics {
	m := &NodeMetrics{registry: prometheus.NewRegistry(),
		requests: newHistograms("kontiki_api_request_duration_seconds", apiBuckets),
		passes:   newHistograms("kontiki_pass_duration_seconds", fastBuckets),
		sync:     newHistograms("kontiki_log_sync_duration_seconds", fastBuckets),
	}
	m.registry.MustRegister(m.requests, m.passes, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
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

// Pass notes a pass that this node made as leader: a full one, for which the nodes were asked, or one over what changed.
func (m *NodeMetrics) Pass(took time.Duration, full bool) {
	kind := passChanges
	if full {
		kind = passFull
	}
	m.passes.WithLabelValues(kind).Observe(took.Seconds())
}

// Sync notes how long the disk took to make log entries durable. Until the first one the metric is left out.
func (m *NodeMetrics) Sync(took time.Duration) {
	m.synced.Do(func() { m.registry.MustRegister(m.sync) })
	m.sync.WithLabelValues().Observe(took.Seconds())
}

// Request notes a request. The route, not the path, bounds the labels: what is asked for in vain has one for all.
func (m *NodeMetrics) Request(method, route string, code int, took time.Duration) {
	at := series{method, route, code}
	known, ok := m.series.Load(at)
	if !ok {
		known, _ = m.series.LoadOrStore(at, m.requests.WithLabelValues(method, route, strconv.Itoa(code)))
	}
	known.(prometheus.Observer).Observe(took.Seconds())
}

// Exporter gives what is measured and what the state and the leader tell, in Prometheus' format.
type Exporter struct {
	handler http.Handler
	tracker *tracker
	ready   func() error
}

// NewExporter makes one of what a node measures and where it looks.
func NewExporter(m *NodeMetrics, from Sources) *Exporter {
	own := prometheus.NewRegistry()
	x := &Exporter{tracker: newTracker(own), ready: from.Ready}
	own.MustRegister(&collector{from})
	x.handler = promhttp.HandlerFor(prometheus.Gatherers{m.registry, own}, promhttp.HandlerOpts{})
	return x
}

// Serve answers a scrape. state is what the node has to show now.
func (x *Exporter) Serve(w http.ResponseWriter, r *http.Request, state *fsm.State) {
	if x.ready() == nil {
		x.tracker.follow(state)
	}
	x.handler.ServeHTTP(w, r)
}
