package docker

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/image"

	"kontiki/internal/engine"
)

const rolePull = "pull" // of the entry that keeps pulls of one image apart

// intent is a mark on disk that a pull was begun, with the images that the engine had then: after a crash it tells what was
// pulled from what the machine's users have.
type intent string

// pulls is the folder of the marks.
func (e *Engine) pulls() string { return filepath.Join(e.cfg.DataDir, "docker", "pulling") }

func (e *Engine) intent(exact string) intent {
	return intent(filepath.Join(e.pulls(), url.QueryEscape(exact)))
}

// begun gives the images, by digest, of which a pull was begun and has not ended.
func (e *Engine) begun() (exact []string, err error) {
	entries, err := os.ReadDir(e.pulls())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("look for unfinished pulls: %w", err)
	}
	for _, x := range entries {
		if name, err := url.QueryUnescape(x.Name()); err == nil && !strings.HasPrefix(name, temporaryMark) {
			exact = append(exact, name)
		}
	}
	return exact, nil
}

// cutOff gives those that begun gives of a repository.
func (e *Engine) cutOff(named engine.ImageName) (exact []string, err error) {
	all, err := e.begun()
	for _, name := range all {
		if strings.HasPrefix(name, named.Repository()+"@") {
			exact = append(exact, name)
		}
	}
	return exact, err
}

// open reports whether the pull was begun and did not end.
func (i intent) open() bool {
	_, err := os.Stat(string(i))
	return err == nil
}

const temporaryMark = ".begin-" // what the name of a mark begins with that is being written

// begin notes that a pull begins, and gives the images that the engine had before: those in the mark when the pull was
// begun already, for what it has now may have come by that.
func (i intent) begin(has []string) (before []string, err error) {
	if i.open() {
		before, err = i.before()
		return before, errors.Join(err, i.touch())
	}
	dir, name := filepath.Split(string(i))
	temp := filepath.Join(dir, temporaryMark+name)
	err = os.MkdirAll(dir, 0o700)
	if err == nil {
		err = os.WriteFile(temp, []byte(strings.Join(has, "\n")), 0o600)
	}
	if err == nil {
		err = os.Rename(temp, string(i))
	}
	if err != nil {
		return nil, fmt.Errorf("record the start of a pull: %w", err)
	}
	return has, nil
}

// before gives the images that the engine had when the pull was first begun.
func (i intent) before() ([]string, error) {
	b, err := os.ReadFile(string(i))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read which images there were before a pull: %w", err)
	}
	return strings.Fields(string(b)), nil
}

// touch notes that the pull was cut off now.
func (i intent) touch() error {
	now := time.Now()
	if err := os.Chtimes(string(i), now, now); err != nil {
		return fmt.Errorf("record that a pull was interrupted: %w", err)
	}
	return nil
}

// cutOffFor is how long ago the pull was cut off at the least: one that an earlier process had begun when this one began.
func (e *Engine) cutOffFor(i intent) time.Duration {
	info, err := os.Stat(string(i))
	if err != nil {
		return 0
	}
	return max(0, min(time.Since(info.ModTime()), time.Since(e.opened)))
}

func (i intent) end() error {
	if err := os.Remove(string(i)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("record the end of a pull: %w", err)
	}
	return nil
}

// endPulls ends the pulls that were cut off when the engine had the image and Kontiki had not given it a name yet: without the
// one that says whose it is, nobody would ever remove it. An engine makes the image before it gives it its digest: one without
// any name is taken for such a pull's too, while there is one that did not end and the image was not there before it.
func (e *Engine) endPulls(ctx context.Context, img image.InspectResponse) error {
	if len(img.RepoTags)+len(img.RepoDigests) == 0 {
		begun, err := e.begun()
		if err != nil {
			return err
		}
		for _, exact := range begun {
			before, err := e.intent(exact).before()
			if err != nil {
				return err
			}
			if !slices.Contains(before, img.ID) {
				return e.nameImage(ctx, img.ID, e.ownTag(img.ID)) // which pull's it is will be seen by its digest, if it gets that
			}
		}
		return nil
	}
	for _, name := range img.RepoDigests {
		named, err := engine.ParseImageName(name)
		if err != nil {
			continue // no pull of Kontiki's
		}
		if named.Digest() == "" {
			continue
		}
		if err := e.endPull(ctx, named.Repository()+"@"+named.Digest(), img.ID); err != nil {
			return err
		}
	}
	return nil
}

func (e *Engine) endPull(ctx context.Context, exact, id string) error {
	intent := e.intent(exact)
	if !intent.open() {
		return nil
	}
	p := part{role: rolePull, deployment: exact}
	lock, err := e.hold(ctx, p) // it may be under way and about to end
	if err != nil {
		return err
	}
	defer lock.release()
	defer e.drop(p, lock)
	if !intent.open() {
		return nil
	}
	if err := e.claimPulled(ctx, intent, id); err != nil {
		return err
	}
	return intent.end()
}

// claimPulled gives an image that a pull has brought the name that says it is Kontiki's, unless it was there before.
func (e *Engine) claimPulled(ctx context.Context, i intent, id string) error {
	before, err := i.before()
	if err != nil || slices.Contains(before, id) {
		return err
	}
	return e.nameImage(ctx, id, e.ownTag(id))
}
