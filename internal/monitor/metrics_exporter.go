package monitor

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"kontiki/fsm"
)

// Exporter serves all metrics in the Prometheus format.
type Exporter struct {
	handler  http.Handler
	tracker  *tracker
	ready    func() error
	projects *projectMetrics
}

// NewExporter returns an Exporter for a node's recorded metrics and its other sources.
func NewExporter(m *NodeMetrics, from Sources) *Exporter {
	own := prometheus.NewRegistry()
	x := &Exporter{tracker: newTracker(own), ready: from.Ready, projects: m.projects}
	own.MustRegister(&collector{from})
	x.handler = promhttp.HandlerFor(prometheus.Gatherers{m.registry, own}, promhttp.HandlerOpts{})
	return x
}

// Serve handles a scrape. state is the node's current state.
func (x *Exporter) Serve(w http.ResponseWriter, r *http.Request, state *fsm.State) {
	if x.ready() == nil {
		x.tracker.follow(state)
		x.projects.prune(state)
	}
	x.handler.ServeHTTP(w, r)
}
