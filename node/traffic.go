package node

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"kontiki/api"
	"kontiki/internal/errorrate"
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

// serveResponses serves this node's counts of responses by release: GET /responses?project=…
func (n *Node) serveResponses(r *http.Request) (map[string]errorrate.Counts, error) {
	return n.responses.Report(r.URL.Query().Get("project")), nil
}

// responsesOf implements errorrate.Watcher.Fetch.
func (n *Node) responsesOf(ctx context.Context, id, project string) (out map[string]errorrate.Counts, err error) {
	if id == n.ID() {
		return n.responses.Report(project), nil
	}
	err = n.callPeer(ctx, id, peer.Call{Path: "/responses?" + url.Values{"project": {project}}.Encode(), Within: peer.Timeout}, &out)
	return out, err
}
