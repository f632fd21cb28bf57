package node

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/internal/monitor/usage"
	"kontiki/internal/peer"
)

func (n *Node) openUsage() {
	n.usage = usage.New(usage.Config{Engine: n.containers, Node: n.ID(), Logger: n.cfg.Logger})
}

// serveUsage serves this node's resource usage: GET /usage?project=…
func (n *Node) serveUsage(r *http.Request) (api.Usage, error) {
	return n.usage.Report(r.URL.Query().Get("project")), nil
}

// usageOf returns the resource usage of any node.
func (n *Node) usageOf(ctx context.Context, id, project string) (out api.Usage, err error) {
	if id == n.ID() {
		return n.usage.Report(project), nil
	}
	return out, n.callPeer(ctx, id, peer.Call{Path: "/usage?" + url.Values{"project": {project}}.Encode(), Within: peer.Timeout}, &out)
}
