package docker

import (
	"context"

	"github.com/docker/docker/api/types/image"

	"kontiki/fsm"
	"kontiki/inventory"
)

// maxExpected is the size limit of Engine.imageConfigs.
const maxExpected = 8192

// ExpectedContainer returns the expected state of a deployment's container. The expected state depends on the image, so
// ExpectedContainer returns errs.ImageMissing if the image is absent. It can change during a deployment's life: a volume that moves
// away and back has a new name.
func (e *Engine) ExpectedContainer(ctx context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error) {
	img, err := e.cachedImageOf(ctx, d)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	names := map[string]string{} // only the variables' names are part of the digest
	for name := range d.Spec.Env {
		names[name] = ""
	}
	want, err := e.wantApp(d, names, img)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	return inventory.ContainerOrder{Name: want.name, Config: want.config.Labels[labelConfig], Image: img.ID, Listens: len(want.config.ExposedPorts) > 0}, nil
}

// cachedImageOf is like imageOf, but queries the engine only once per deployment.
func (e *Engine) cachedImageOf(ctx context.Context, d *fsm.Deployment) (image.InspectResponse, error) {
	e.mu.Lock()
	img, ok := e.imageConfigs[d.ID]
	e.mu.Unlock()
	if ok {
		return img, nil
	}
	img, err := e.imageOf(ctx, d)
	if err != nil {
		return img, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.imageConfigs) >= maxExpected {
		clear(e.imageConfigs)
	}
	e.imageConfigs[d.ID] = img
	return img, nil
}

// ExpectedServer returns the expected state of a project's server.
func (e *Engine) ExpectedServer(project string, health fsm.Health) (inventory.ContainerOrder, error) {
	want, err := e.wantServer(project, health)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	return inventory.ContainerOrder{Name: want.name, Config: want.config.Labels[labelConfig]}, nil
}
