package docker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"

	"kontiki/fsm"
)

const (
	// pullsEnd is how long the engine may continue a pull after its client is gone. By then the engine has either
	// finished the pull or noticed the disconnect.
	pullsEnd = 10 * time.Second
	// pullsBusy is how long to wait for a running pull before skipping it.
	pullsBusy = 100 * time.Millisecond
)

// SweepPulls cleans up the pulls of a killed process, whose images lack the tags that mark them as Kontiki's. It
// removes such an image, unless the image is tagged for a deployment or keep returns true for the list of the image's
// names. The engine may still finish a pull later; CollectGarbage cleans up such pulls.
func (e *Engine) SweepPulls(ctx context.Context, keep func(names []string) bool) error {
	return e.cleanUpPulls(ctx, 0, keep)
}

// cleanUpPulls cleans up the pulls that were interrupted at least the given duration ago. It is safe to run alongside
// other work.
func (e *Engine) cleanUpPulls(ctx context.Context, least time.Duration, keep func(names []string) bool) error {
	begun, err := e.unfinishedPulls()
	failed := []error{err}
	for _, exact := range begun {
		if e.interruptedFor(e.pullMarker(exact)) >= least {
			failed = append(failed, e.cleanUpPull(ctx, exact, keep))
		}
	}
	return errors.Join(failed...)
}

// cleanUpPull cleans up one pull, unless it is still running.
func (e *Engine) cleanUpPull(ctx context.Context, exact string, keep func(names []string) bool) error {
	p, intent := part{role: rolePull, deployment: exact}, e.pullMarker(exact)
	brief, cancel := context.WithTimeout(ctx, pullsBusy)
	defer cancel()
	unlock, err := e.lock(brief, p)
	if err != nil {
		if brief.Err() != nil && ctx.Err() == nil {
			return nil
		}
		return err
	}
	defer unlock()
	if !intent.open() {
		return nil
	}
	img, err := e.inspectImage(ctx, exact)
	if cerrdefs.IsNotFound(err) {
		if e.interruptedFor(intent) < pullsEnd {
			return nil
		}
		return intent.end()
	}
	if err == nil {
		err = e.claimPulled(ctx, intent, img.ID)
	}
	if err == nil {
		err = e.removeUnused(ctx, img.ID, keep)
	}
	if err != nil {
		return err
	}
	return intent.end()
}

// removeUnused removes one of Kontiki's images if no deployment uses or needs it.
func (e *Engine) removeUnused(ctx context.Context, id string, keep func(names []string) bool) error {
	if err := acquire(ctx, e.naming); err != nil { // keeps a deployment from tagging it concurrently
		return err
	}
	defer func() { <-e.naming }()
	img, err := e.inspectImage(ctx, id)
	if err != nil {
		return err
	}
	known, err := e.imageAliases(img)
	if err != nil {
		return err
	}
	if keep(known) || slices.ContainsFunc(img.RepoTags, func(tag string) bool { return strings.HasPrefix(tag, e.appRepository("")) }) {
		return nil
	}
	return e.releaseImage(ctx, &fsm.Deployment{}, img)
}
