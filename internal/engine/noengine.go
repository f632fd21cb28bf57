package engine

import (
	"cmp"
	"context"
	"io"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret/credential"
	"kontiki/internal/volume"
	"kontiki/inventory"
)

var (
	_ Images     = None{}
	_ Containers = None{}
	_ Output     = None{}
)

// None stands in for the Docker engine on a node that has none. Its methods return errs.NoEngine.
type None struct {
	Hint string // how to add an engine to the node; "" for the default hint
}

func (n None) err() error {
	return errs.New(errs.NoEngine, "this node has no Docker engine and serves only static sites").
		WithHint("%s", cmp.Or(n.Hint, "start Docker on the node, then restart its kontiki server"))
}

// Pull implements Images.
func (n None) Pull(context.Context, fsm.Image, credential.Credential, ProgressFunc) (fsm.ImageRef, error) {
	return fsm.ImageRef{}, n.err()
}

// CheckRegistry implements Images.
func (n None) CheckRegistry(context.Context, string, credential.Credential) ([]string, error) {
	return nil, n.err()
}

// Build implements Images.
func (n None) Build(context.Context, Build, ProgressFunc) (fsm.ImageRef, error) {
	return fsm.ImageRef{}, n.err()
}

// Has implements Images.
func (n None) Has(context.Context, fsm.ImageRef) (bool, error) { return false, n.err() }

// Provenance implements Images.
func (n None) Provenance(context.Context, fsm.ImageRef) (Provenance, error) {
	return Provenance{}, n.err()
}

// Volumes implements Images.
func (n None) Volumes(context.Context, fsm.ImageRef) ([]string, error) { return nil, n.err() }

// Save implements Images.
func (n None) Save(context.Context, fsm.ImageRef, io.Writer) error { return n.err() }

// Tag implements Images.
func (n None) Tag(context.Context, string, string, fsm.ImageRef) error { return n.err() }

// Load implements Images.
func (n None) Load(context.Context, io.Reader, fsm.ImageRef) error { return n.err() }

// EnsureContainer implements Containers.
func (n None) EnsureContainer(context.Context, *fsm.Deployment, map[string]string) (fsm.Instance, error) {
	return fsm.Instance{}, n.err()
}

// StartTask implements Containers.
func (n None) StartTask(context.Context, *fsm.Deployment, int, map[string]string) error {
	return n.err()
}

// WaitTask implements Containers.
func (n None) WaitTask(context.Context, string, string, func(string)) error { return n.err() }

// AdoptImageVolumes implements Containers.
func (n None) AdoptImageVolumes(context.Context, *fsm.Deployment) error { return n.err() }

// CheckContainer implements Containers.
func (n None) CheckContainer(context.Context, *fsm.Deployment) (bool, error) {
	return false, n.err()
}

// StopContainer implements Containers.
func (n None) StopContainer(context.Context, string, string, time.Duration) error { return n.err() }

// HaltContainer implements Containers.
func (n None) HaltContainer(context.Context, string, string, time.Duration) error { return n.err() }

// UnusedFilesCopies implements Containers.
func (n None) UnusedFilesCopies(context.Context, string) ([]FilesCopy, error) { return nil, n.err() }

// SaveFolder implements Containers.
func (n None) SaveFolder(context.Context, FilesCopy, int, fsm.SavedFolder) (bool, bool, error) {
	return false, false, n.err()
}

// RemoveFilesCopy implements Containers.
func (n None) RemoveFilesCopy(context.Context, FilesCopy) error { return n.err() }

// RemoveImages implements Containers.
func (n None) RemoveImages(context.Context, *fsm.Deployment, func([]string) bool) error {
	return n.err()
}

// MeasureVolume implements Containers.
func (n None) MeasureVolume(context.Context, VolumeRef) (volume.Usage, error) {
	return volume.Usage{}, n.err()
}

// ExportVolume implements Containers.
func (n None) ExportVolume(context.Context, VolumeRef, io.Writer) error { return n.err() }

// PurgeVolume implements Containers.
func (n None) PurgeVolume(context.Context, VolumeRef) error { return n.err() }

// RemoveVolumes implements Containers.
func (n None) RemoveVolumes(context.Context, string, func(Volume) bool) error { return n.err() }

// Containers implements Containers.
func (n None) Containers(context.Context, ...string) ([]inventory.ContainerState, error) {
	return nil, n.err()
}

// ExpectedContainer implements Containers.
func (n None) ExpectedContainer(context.Context, *fsm.Deployment) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{}, n.err()
}

// ListOwned implements Containers.
func (n None) ListOwned(context.Context) ([]inventory.Zombie, error) { return nil, n.err() }

// RemoveZombie implements Containers.
func (n None) RemoveZombie(context.Context, inventory.Zombie, time.Duration) error {
	return n.err()
}

// Tail implements Output.
func (n None) Tail(context.Context, string, string, int) ([]string, error) { return nil, n.err() }
