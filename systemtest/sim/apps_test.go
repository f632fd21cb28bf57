package sim

import (
	"context"
	"errors"
	"io"
	"os"

	"kontiki/fsm"
	"kontiki/internal/agent"
)

// apps returns the capabilities of a node without a Docker engine: only uploads, all of which are static sites.
func (d *disk) apps() agent.Apps {
	return agent.Apps{Sources: uploads{d}, Images: agent.NoEngine{}, Containers: agent.NoEngine{}, Output: agent.NoEngine{}}
}

type uploads struct{ d *disk }

var errNoSuchSource = errors.New("the simulation deploys uploads only")

// Clone implements agent.Sources.
func (uploads) Clone(context.Context, fsm.Git, agent.Credential, agent.ProgressFunc) (agent.Tree, error) {
	return agent.Tree{}, errNoSuchSource
}

// Inspect implements agent.Sources.
func (u uploads) Inspect(ctx context.Context, _ *os.File, _ *fsm.Deployment) (agent.Found, error) {
	return agent.Found{Kind: fsm.ArtifactStatic}, u.d.do(ctx, func() error { return nil })
}

// Context implements agent.Sources.
func (uploads) Context(context.Context, *os.File, string, io.Writer) error {
	return errNoSuchSource
}
