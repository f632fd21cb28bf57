package sites

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
)

// RemoveContainers removes all site containers of a node that now serves sites in its own process. They receive no
// requests and hold no data. It retries until it succeeds or ctx is cancelled, because the engine may start after the
// node.
func RemoveContainers(ctx context.Context, servers engine.SiteServers, logger *slog.Logger) {
	for try := 1; ; try++ {
		found, _, err := servers.Servers(ctx)
		for _, c := range found {
			err = errors.Join(err, servers.RemoveServer(ctx, c.Project))
		}
		if err == nil {
			if len(found) > 0 {
				logger.Info("removed the static site containers: this node now serves static sites directly", "containers", len(found))
			}
			return
		}
		logger.Debug("failed to remove unused site containers", "error", err)
		if backoff.For(ctx, backoff.Exponential(time.Second, try, time.Minute)) != nil {
			return
		}
	}
}
