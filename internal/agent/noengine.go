package agent

import (
	"cmp"
	"context"
	"io"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

var (
	_ Images     = NoEngine{}
	_ Containers = NoEngine{}
	_ Output     = NoEngine{}
)

// NoEngine stands in for the Docker engine on a node that has none. Its methods return errs.NoEngine.
type NoEngine struct {
	Hint string // how to add an engine to the node; "" for the default hint
}

func (n NoEngine) err() error {
	return errs.New(errs.NoEngine, "this node has no Docker engine and serves only static sites").
		WithHint("%s", cmp.Or(n.Hint, "start Docker on the node, then restart its kontiki server"))
}

// Pull implements Images.
func (n NoEngine) Pull(context.Context, fsm.Image, Credential, ProgressFunc) (fsm.ImageRef, error) {
	return fsm.ImageRef{}, n.err()
}

// AskRegistry implements Images.
func (n NoEngine) AskRegistry(context.Context, string, Credential) ([]string, error) {
	return nil, n.err()
}

// Build implements Images.
func (n NoEngine) Build(context.Context, Build, ProgressFunc) (fsm.ImageRef, error) {
	return fsm.ImageRef{}, n.err()
}

// Has implements Images.
func (n NoEngine) Has(context.Context, fsm.ImageRef) (bool, error) { return false, n.err() }

// Provenance implements Images.
func (n NoEngine) Provenance(context.Context, fsm.ImageRef) (Provenance, error) {
	return Provenance{}, n.err()
}

// Volumes implements Images.
func (n NoEngine) Volumes(context.Context, fsm.ImageRef) ([]string, error) { return nil, n.err() }

// Save implements Images.
func (n NoEngine) Save(context.Context, fsm.ImageRef, io.Writer) error { return n.err() }

// Tag implements Images.
func (n NoEngine) Tag(context.Context, string, string, fsm.ImageRef) error { return n.err() }

// Load implements Images.
func (n NoEngine) Load(context.Context, io.Reader, fsm.ImageRef) error { return n.err() }

// EnsureContainer implements Containers.
func (n NoEngine) EnsureContainer(context.Context, *fsm.Deployment, map[string]string) (fsm.Instance, error) {
	return fsm.Instance{}, n.err()
}

// KeepData implements Containers.
func (n NoEngine) KeepData(context.Context, *fsm.Deployment) error { return n.err() }

// CheckContainer implements Containers.
func (n NoEngine) CheckContainer(context.Context, *fsm.Deployment) (bool, error) {
	return false, n.err()
}

// Busy implements Containers.
func (n NoEngine) Busy(string, string) bool { return false }

// StopContainer implements Containers.
func (n NoEngine) StopContainer(context.Context, string, string, time.Duration) error { return n.err() }

// RemoveImages implements Containers.
func (n NoEngine) RemoveImages(context.Context, *fsm.Deployment, func([]string) bool) error {
	return n.err()
}

// RemoveVolumes implements Containers.
func (n NoEngine) RemoveVolumes(context.Context, string, func(Volume) bool) error { return n.err() }

// Containers implements Containers.
func (n NoEngine) Containers(context.Context, ...string) ([]inventory.ContainerState, error) {
	return nil, n.err()
}

// ContainerOrder implements Containers.
func (n NoEngine) ContainerOrder(context.Context, *fsm.Deployment) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{}, n.err()
}

// Remains implements Containers.
func (n NoEngine) Remains(context.Context) ([]inventory.Zombie, error) { return nil, n.err() }

// RemoveZombie implements Containers.
func (n NoEngine) RemoveZombie(context.Context, inventory.Zombie, time.Duration) error {
	return n.err()
}

// Tail implements Output.
func (n NoEngine) Tail(context.Context, string, string, int) ([]string, error) { return nil, n.err() }
