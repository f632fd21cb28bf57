package node

import (
	"context"
	"time"

	"kontiki/api"
)

func (n *Node) clusterStatus(ctx context.Context, timeout time.Duration) api.ClusterStatus {
	return n.group.StatusWithin(ctx, timeout)
}
