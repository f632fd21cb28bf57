package docker

import (
	"context"

	"kontiki/fsm"
	"kontiki/inventory"
)

// maxExpected is the size limit of the cache of expected container states.
const maxExpected = 8192

// ExpectedContainer returns the expected state of a deployment's container. The expected state depends on the image, so
// ExpectedContainer returns errs.ImageMissing if the image is absent.
func (e *Engine) ExpectedContainer(ctx context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error) {
	e.mu.Lock()
	o, ok := e.orders[d.ID]
	e.mu.Unlock()
	if ok {
		return o, nil
	}
	img, err := e.imageOf(ctx, d)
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
	o = inventory.ContainerOrder{Name: want.name, Config: want.config.Labels[labelConfig], Image: img.ID, Listens: len(want.config.ExposedPorts) > 0}
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.orders) >= maxExpected {
		clear(e.orders)
	}
	e.orders[d.ID] = o
	return o, nil
}

// ExpectedServer returns the expected state of a project's server.
func (e *Engine) ExpectedServer(project string, health fsm.Health) (inventory.ContainerOrder, error) {
	want, err := e.wantServer(project, health)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	return inventory.ContainerOrder{Name: want.name, Config: want.config.Labels[labelConfig]}, nil
}
