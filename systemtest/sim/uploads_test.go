package sim

import (
	"context"
	"errors"
	"io"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// apps returns the capabilities of a node without a Docker engine: only uploads, all of which are static sites.
func (d *disk) apps() agent.Apps {
	return agent.Apps{Sources: uploads{d}, Images: engine.None{}, Containers: engine.None{}, Output: engine.None{}}
}

type uploads struct{ d *disk }

var errNoSuchSource = errors.New("the simulation deploys uploads only")

// Clone implements agent.Sources.
func (uploads) Clone(context.Context, *fsm.Deployment, fsm.Git, credential.Credential, engine.ProgressFunc) (agent.Tree, error) {
	return agent.Tree{}, errNoSuchSource
}

// Inspect implements agent.Sources.
func (u uploads) Inspect(ctx context.Context, _ agent.Blob, _ *fsm.Deployment) (agent.Inspection, error) {
	return agent.Inspection{Kind: fsm.ArtifactStatic}, u.d.do(ctx, func() error { return nil })
}

// Context implements agent.Sources.
func (uploads) Context(context.Context, agent.Blob, *fsm.Deployment, io.Writer) error {
	return errNoSuchSource
}
