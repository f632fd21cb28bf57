package leader

import (
	"context"
	"log/slog"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
)

// Uptime advances the cluster's uptime; see fsm.State.Uptime.
type Uptime struct {
	Node    string // this node's ID
	State   func() *fsm.State
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Logger  *slog.Logger
}

// Lead runs on the leader until ctx ends.
func (u Uptime) Lead(ctx context.Context) {
	for {
		s := u.State()
		if backoff.For(ctx, fsm.UptimeStep.Std()) != nil {
			return
		}
		if !s.Has(feature.Uptime) {
			continue
		}
		cmd := fsm.NewCommand(fsm.ClusterUptime{Uptime: s.Uptime() + fsm.UptimeStep}, fsm.NodeActor(u.Node))
		if _, err := u.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
			u.Logger.Warn("cannot record the cluster's uptime; the trash and snapshots will expire later", "error", err)
		}
	}
}
