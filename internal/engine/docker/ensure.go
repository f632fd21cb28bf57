package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
)

// desiredContainer describes a container that should run and how to bring it up.
type desiredContainer struct {
	blueprint
	grace     time.Duration                   // stop grace period
	exclusive bool                            // whether the part's other containers must stop before this one starts
	prepare   func(ctx context.Context) error // prepares what a new container needs, such as its image
	// ready runs one readiness check.
	ready func(ctx context.Context, c container.InspectResponse) error
	limit time.Duration // timeout from start to ready
	late  errs.Code     // error code for that timeout
}

// run ensures that one matching container of the part is running, and returns it. A matching container is kept: it is
// started if stopped, resumed if paused, and renamed back if necessary. A container that cannot be started, does not
// match or is unhealthy is replaced. The replacement becomes ready before the old container is stopped, unless the two
// must not overlap. If nothing is replaced, run does not wait for readiness. The caller holds the part's lock.
func (e *Engine) run(ctx context.Context, want desiredContainer) (c container.InspectResponse, err error) {
	have, err := e.find(ctx, want.part)
	if err != nil {
		return c, err
	}
	if err := e.unpause(ctx, want.part, have); err != nil {
		return c, err
	}
	keep, rest := choose(have, want.blueprint)
	if keep, err = e.startExisting(ctx, want.part, keep, want.grace); err != nil {
		return c, err
	}
	if keep == nil {
		if err := want.prepare(ctx); err != nil {
			return c, err
		}
	}
	var serving, others []container.InspectResponse
	for _, old := range rest {
		// A container on the project network cannot overlap with its replacement, because two containers cannot share
		// an IP address.
		if old.State.Running && !want.exclusive && want.network == nil {
			serving = append(serving, old)
		} else {
			others = append(others, old)
		}
	}
	if err := e.removeAll(ctx, want, others); err != nil {
		return c, err
	}
	if c, err = e.ensureRunning(ctx, want, keep, serving); err != nil {
		return c, err
	}
	e.setEndpoint(want.part, published(c))
	if err := e.removeAll(ctx, want, serving); err != nil {
		return c, err
	}
	return c, e.restoreName(ctx, want.blueprint, c)
}

// ensureRunning returns the container given by keep or, if keep is nil, creates and starts a new container. If the new
// container replaces containers that are serving, it waits until the new container is ready; on failure it removes
// the new container and leaves the others running.
func (e *Engine) ensureRunning(ctx context.Context, want desiredContainer, keep *container.InspectResponse, serving []container.InspectResponse) (c container.InspectResponse, err error) {
	var id string
	if keep != nil {
		c, id = *keep, keep.ID
	} else {
		if id, err = e.createContainer(ctx, want.blueprint, serving); err != nil {
			return c, refused(want.part, err)
		}
		if err = refused(want.part, e.start(ctx, id)); err == nil {
			c, err = e.inspect(ctx, id)
		}
	}
	if len(serving) == 0 {
		return c, err
	}
	if err == nil {
		c, err = e.await(ctx, want, c)
	}
	if err == nil {
		return c, nil
	}
	if failed := e.remove(ctx, want.part, id, want.grace); failed != nil {
		err = fmt.Errorf("%w; its container could not be removed either: %w", err, failed)
	}
	return c, err
}

// await checks a container until it is ready, and returns its latest state.
func (e *Engine) await(ctx context.Context, want desiredContainer, c container.InspectResponse) (container.InspectResponse, error) {
	limited, cancel := context.WithTimeout(ctx, want.limit)
	defer cancel()
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		err := want.ready(limited, c)
		if err == nil || ctx.Err() != nil || ended(c.State) {
			return c, err
		}
		select {
		case <-time.After(pause):
		case <-limited.Done():
			if exit := e.exits.last(c.ID); exit != "" && c.RestartCount > 0 && !c.State.Restarting {
				err = errors.New(exit)
			}
			return c, errs.New(want.late, "%s was not ready within %s of starting: %w", want.part, want.limit, err).WithHint("see the container's output: %s", outputOf(want.part, c))
		}
		now, err := e.inspect(limited, c.ID)
		if cerrdefs.IsNotFound(err) {
			return c, err
		}
		if err == nil {
			c = now
		}
	}
}

// removeAll removes replaced containers, and server images that are no longer used.
func (e *Engine) removeAll(ctx context.Context, want desiredContainer, old []container.InspectResponse) error {
	for _, c := range old {
		if err := e.remove(ctx, want.part, c.ID, want.grace); err != nil {
			return err
		}
		if want.part.role != roleApp && c.Image != want.config.Image {
			e.dropServerImage(ctx, c.Image)
		}
	}
	return nil
}

// restoreName restores the name of a container that was renamed.
func (e *Engine) restoreName(ctx context.Context, want blueprint, c container.InspectResponse) error {
	if strings.TrimPrefix(c.Name, "/") == want.name {
		return nil
	}
	err := e.rename(ctx, c.ID, want.name)
	if cerrdefs.IsConflict(err) {
		return errs.New(errs.Conflict, "cannot rename %s from %s to %s, because another container has that name: %w", want.part, strings.TrimPrefix(c.Name, "/"), want.name, err).
			WithHint("rename the other container: docker rename %s another-name", want.name)
	}
	return err
}

// exited returns an error that describes why a container exited.
func (e *Engine) exited(ctx context.Context, code errs.Code, p part, c container.InspectResponse) error {
	text := fmt.Sprintf("%s exited with code %d", p, c.State.ExitCode)
	if c.State.OOMKilled {
		text += " because it used more memory than its limit (resources.memory)"
	}
	for _, more := range []string{c.State.Error, e.lastLines(ctx, c.ID)} {
		if more != "" {
			text += ": " + more
		}
	}
	return errs.New(code, "%s", text).WithHint("see the container's full output: %s", outputOf(p, c))
}

// outputOf returns the command that shows a container's output.
func outputOf(p part, c container.InspectResponse) string {
	if p.role == roleApp { // an application's container is about to be removed, so docker logs would fail
		return "kontiki logs " + p.deployment
	}
	return "docker logs " + strings.TrimPrefix(c.Name, "/")
}

// lastLines returns the end of a container's output.
func (e *Engine) lastLines(ctx context.Context, id string) string {
	var output strings.Builder
	ctx, cancel := context.WithTimeout(ctx, e.limits.call)
	defer cancel()
	err := e.readLogs(ctx, id, LogOptions{Tail: 10}, func(_ time.Time, _ bool, line string) error {
		_, err := output.WriteString(line + "\n")
		return err
	})
	if err != nil {
		fmt.Fprintf(&output, "(%v)", err)
	}
	return truncateOutput(output.String())
}

// maxOutput is the maximum number of output bytes included in an error.
const maxOutput = 2000

// truncateOutput returns the last maxOutput bytes of a text.
func truncateOutput(text string) string {
	text = strings.TrimSpace(text)
	if len(text) > maxOutput {
		text = "…" + strings.ToValidUTF8(text[len(text)-maxOutput:], "")
	}
	return text
}
