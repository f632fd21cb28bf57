package docker

import (
	"context"
	"errors"
	"io"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"
)

// call runs one engine call with the default timeout; see callWithin.
func (e *Engine) call(ctx context.Context, action string, f func(context.Context) error) error {
	return callWithin(ctx, e.limits.call, action, f)
}

// query is like call, for a request that returns a value.
func query[T any](ctx context.Context, e *Engine, action string, f func(context.Context) (T, error)) (out T, err error) {
	err = e.call(ctx, action, func(ctx context.Context) (err error) {
		out, err = f(ctx)
		return err
	})
	return out, err
}

// ignoreNotFound returns nil if err says that the object does not exist, and otherwise err.
func ignoreNotFound(err error) error {
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// listContainers lists the containers that match opts, whoever owns them. what describes them in an error.
func (e *Engine) listContainers(ctx context.Context, what string, opts container.ListOptions) ([]container.Summary, error) {
	return query(ctx, e, "list "+what, func(ctx context.Context) ([]container.Summary, error) { return e.api.ContainerList(ctx, opts) })
}

// listVolumes lists the volumes that match args. what describes them in an error.
func (e *Engine) listVolumes(ctx context.Context, what string, args filters.Args) ([]*volume.Volume, error) {
	listed, err := query(ctx, e, "list "+what, func(ctx context.Context) (volume.ListResponse, error) {
		return e.api.VolumeList(ctx, volume.ListOptions{Filters: args})
	})
	return listed.Volumes, err
}

// pastEvents calls each for the events in the engine's buffer that match opts, which must have an end time.
func (e *Engine) pastEvents(ctx context.Context, limit time.Duration, opts events.ListOptions, each func(events.Message)) error {
	return callWithin(ctx, limit, "read the engine's past events", func(ctx context.Context) error {
		for messages, failed := e.api.Events(ctx, opts); ; {
			select {
			case m := <-messages:
				each(m)
			case err := <-failed:
				if errors.Is(err, io.EOF) {
					return nil
				}
				return err
			}
		}
	})
}
