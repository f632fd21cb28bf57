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
	// pullsEnd is how long an engine may go on with a pull after whoever asked for it was cut off. It has all of the image then,
	// or sees that nobody listens.
	pullsEnd = 10 * time.Second
	// pullsBusy is how long a pull under way is waited for before it is left for another time.
	pullsBusy = 100 * time.Millisecond
)

// SweepPulls settles the pulls that a process which was killed had begun: without the names it did not come to give, what
// they brought would never be known as Kontiki's again. An image that no deployment has a name on, and that keep, asked with
// all that it may be known by, does not want for one, is removed. What is not there may come yet, for the engine ends by itself
// what a process was killed in: Tidy looks after that.
func (e *Engine) SweepPulls(ctx context.Context, keep func(names []string) bool) error {
	return e.settlePulls(ctx, 0, keep)
}

// settlePulls settles the pulls that were cut off at least so long ago; other work may go on meanwhile.
func (e *Engine) settlePulls(ctx context.Context, least time.Duration, keep func(names []string) bool) error {
	begun, err := e.begun()
	failed := []error{err}
	for _, exact := range begun {
		if e.cutOffFor(e.intent(exact)) >= least {
			failed = append(failed, e.settlePull(ctx, exact, keep))
		}
	}
	return errors.Join(failed...)
}

// settlePull leaves a pull alone that is under way.
func (e *Engine) settlePull(ctx context.Context, exact string, keep func(names []string) bool) error {
	p, intent := part{role: rolePull, deployment: exact}, e.intent(exact)
	brief, cancel := context.WithTimeout(ctx, pullsBusy)
	defer cancel()
	lock, err := e.hold(brief, p)
	if err != nil {
		if brief.Err() != nil && ctx.Err() == nil {
			return nil
		}
		return err
	}
	defer lock.release()
	defer e.drop(p, lock)
	if !intent.open() {
		return nil
	}
	img, err := e.inspectImage(ctx, exact)
	if cerrdefs.IsNotFound(err) {
		if e.cutOffFor(intent) < pullsEnd {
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

// removeUnused removes an image that is Kontiki's and that no deployment uses or comes to use.
func (e *Engine) removeUnused(ctx context.Context, id string, keep func(names []string) bool) error {
	if err := acquire(ctx, e.naming); err != nil { // or a deployment might give it its name just now
		return err
	}
	defer func() { <-e.naming }()
	img, err := e.inspectImage(ctx, id)
	if err != nil {
		return err
	}
	known, err := e.knownBy(img)
	if err != nil {
		return err
	}
	if keep(known) || slices.ContainsFunc(img.RepoTags, func(tag string) bool { return strings.HasPrefix(tag, e.appRepository("")) }) {
		return nil
	}
	return e.letGo(ctx, &fsm.Deployment{}, img)
}
