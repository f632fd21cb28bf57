package sites

import (
	"context"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

var _ engine.SiteServers = Embedded{}

// Embedded stands in for the site servers on a node without Docker, which serves static sites itself.
type Embedded struct{}

// EnsureServer implements engine.SiteServers. The node itself is the server, so there is nothing to start.
func (Embedded) EnsureServer(context.Context, string, fsm.Health, engine.ProgressFunc) (string, error) {
	return "embedded", nil
}

// RemoveServer implements engine.SiteServers.
func (Embedded) RemoveServer(context.Context, string) error { return nil }

// Servers implements engine.SiteServers: the node itself is the server.
func (Embedded) Servers(context.Context, ...string) ([]inventory.ContainerState, bool, error) {
	return nil, true, nil
}

// ExpectedServer implements engine.SiteServers.
func (Embedded) ExpectedServer(string, fsm.Health) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{}, nil
}
