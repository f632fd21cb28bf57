package monitoring

import (
	"context"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/monitor"
)

// ExportMetrics sets the sources of GetMetrics. Call it once, before the first request.
func (s *Handlers) ExportMetrics(b *rest.Backend, metrics *monitor.NodeMetrics, ingress func() monitor.IngressStats) {
	s.exporter = monitor.NewExporter(metrics, monitor.Sources{ID: b.Node.ID(), Version: b.Node.Version(), State: b.Replica.State, Ready: b.Node.Ready,
		Leader: b.Node.Leader, Ingress: ingress, Raft: s.Raft, Usage: s.ownUsage(b.Node.ID()),
		Account: func(ctx context.Context) *api.LeaderStatus {
			status, _ := s.LeaderStatus(ctx)
			return status
		}})
}

func (s *Handlers) GetMetrics(c *rest.Call, state *fsm.State) error {
	s.exporter.Serve(c.Writer, c.Request, state)
	return nil
}
