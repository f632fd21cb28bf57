package node

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"kontiki/api"
	"kontiki/internal/monitor"
	"kontiki/internal/peer"
)

// observeRequest records a request to a project in the metrics and the traffic history.
func (n *Node) observeRequest(project string, status int, latency time.Duration) {
	n.metrics.ProjectRequest(project, status, latency)
	n.requests.Record(project, status, latency)
}

// serveTraffic serves this node's traffic history: GET /traffic?project=…&range=…
func (n *Node) serveTraffic(r *http.Request) (monitor.NodeTraffic, error) {
	q := r.URL.Query()
	return n.requests.Report(q.Get("project"), api.TrafficRange(q.Get("range"))), nil
}

// trafficOf returns the traffic history of any node.
func (n *Node) trafficOf(ctx context.Context, id, project string, period api.TrafficRange) (out monitor.NodeTraffic, err error) {
	if id == n.ID() {
		return n.requests.Report(project, period), nil
	}
	err = n.callPeer(ctx, id, peer.Call{Path: "/traffic?" + url.Values{"project": {project}, "range": {string(period)}}.Encode(), Within: peer.Timeout}, &out)
	return out, err
}
