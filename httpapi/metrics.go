package httpapi

import (
	"context"

	"kontiki/api"
	"kontiki/internal/monitor"
)

func (s *server) newExporter() *monitor.Exporter {
	return monitor.NewExporter(s.Metrics, monitor.Sources{ID: s.Node.ID(), Version: s.Node.Version(), State: s.Replica.State, Ready: s.Node.Ready,
		Leader: s.Node.Leader, Ingress: s.Ingress, Raft: s.Raft, Usage: s.ownUsage(),
		Account: func(ctx context.Context) *api.LeaderStatus {
			status, _ := s.leaderStatus(ctx)
			return status
		}})
}

func (s *server) metrics(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	s.exporter.Serve(c.Writer, c.Request, state)
	return nil
}
