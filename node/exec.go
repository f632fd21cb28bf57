package node

import (
	"context"
	"time"

	"kontiki/internal/base/backoff"
	"kontiki/internal/exec"
)

// openExec creates the service for exec sessions. It is closed before the engine, so that it can end their commands.
func (n *Node) openExec() {
	n.exec = exec.New(exec.Config{Engine: n.containers, Node: n.ID(), State: n.fsm.State, Env: n.secrets.Env, SpoolDir: n.cfg.DataDir, Peers: n.peers(), Logger: n.cfg.Logger})
	n.onClose(n.exec.Close)
}

// sweepRuns removes the one-off containers of a killed process. It retries, because the engine may start after the node.
func (n *Node) sweepRuns(ctx context.Context) {
	for try := 1; n.containers != nil; try++ {
		err := n.containers.SweepRuns(ctx)
		if err == nil || backoff.For(ctx, backoff.Exponential(time.Second, try, time.Minute)) != nil {
			return
		}
		n.cfg.Logger.Debug("failed to remove abandoned one-off containers", "error", err)
	}
}
