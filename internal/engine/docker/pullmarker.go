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

	"kontiki/internal/base/disk"
	"kontiki/internal/engine"
)

// pullMarker is the path of a marker file for a started pull. The file lists the images that the engine had before the
// pull, so that after a crash the pulled image can be told apart from users' images.
type pullMarker string

// pulls returns the directory of the marker files.
func (e *Engine) pulls() string { return filepath.Join(e.cfg.DataDir, "docker", "pulling") }

func (e *Engine) pullMarker(exact string) pullMarker {
	return pullMarker(filepath.Join(e.pulls(), url.QueryEscape(exact)))
}

// unfinishedPulls returns the digest references of the unfinished pulls.
func (e *Engine) unfinishedPulls() (exact []string, err error) {
	entries, err := os.ReadDir(e.pulls())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("failed to list unfinished image pulls: %w", err)
	}
	for _, x := range entries {
		if name, err := url.QueryUnescape(x.Name()); err == nil && !strings.HasPrefix(name, ".") { // skip temporary files
			exact = append(exact, name)
		}
	}
	return exact, nil
}

// open reports whether the pull is unfinished.
func (i pullMarker) open() bool {
	_, err := os.Stat(string(i))
	return err == nil
}

// begin records the start of a pull and returns the images that the engine had before it. For a retried pull it returns
// the images listed in the marker, because the earlier attempt may have added images.
func (i pullMarker) begin(has []string) (before []string, err error) {
	if i.open() {
		before, err = i.before()
		return before, errors.Join(err, i.touch())
	}
	err = os.MkdirAll(filepath.Dir(string(i)), 0o700)
	if err == nil {
		err = disk.Replace(string(i), []byte(strings.Join(has, "\n")))
	}
	if err != nil {
		return nil, fmt.Errorf("failed to record the start of an image pull: %w", err)
	}
	return has, nil
}

// before returns the images that the engine had before the first attempt.
func (i pullMarker) before() ([]string, error) {
	b, err := os.ReadFile(string(i))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("failed to read the marker of an unfinished image pull: %w", err)
	}
	return strings.Fields(string(b)), nil
}

// touch records that the pull was interrupted now.
func (i pullMarker) touch() error {
	now := time.Now()
	if err := os.Chtimes(string(i), now, now); err != nil {
		return fmt.Errorf("failed to record that an image pull was interrupted: %w", err)
	}
	return nil
}

// interruptedFor returns a lower bound for the time since the pull was interrupted. If an earlier process started the
// pull, the time is counted from the start of this process.
func (e *Engine) interruptedFor(i pullMarker) time.Duration {
	info, err := os.Stat(string(i))
	if err != nil {
		return 0
	}
	return max(0, min(time.Since(info.ModTime()), time.Since(e.opened)))
}

func (i pullMarker) end() error {
	if err := os.Remove(string(i)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("failed to record the end of an image pull: %w", err)
	}
	return nil
}

// endPulls completes pulls that were interrupted after the engine got the image but before Kontiki tagged it. Without
// the ownership tag, the image would never be removed. The engine creates an image before it sets its digest, so an
// image without any name is also attributed to an unfinished pull, unless the engine already had the image before that
// pull.
func (e *Engine) endPulls(ctx context.Context, img image.InspectResponse) error {
	if len(img.RepoTags)+len(img.RepoDigests) == 0 {
		begun, err := e.unfinishedPulls()
		if err != nil {
			return err
		}
		for _, exact := range begun {
			before, err := e.pullMarker(exact).before()
			if err != nil {
				return err
			}
			if !slices.Contains(before, img.ID) {
				// Keep the marker file for now. Which pull the image belongs to is known only once the engine has set
				// its digest.
				return e.tagImage(ctx, img.ID, e.ownTag(img.ID))
			}
		}
		return nil
	}
	for _, name := range img.RepoDigests {
		named, err := engine.ParseImageName(name)
		if err != nil {
			continue // not pulled by Kontiki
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
	intent := e.pullMarker(exact)
	if !intent.open() {
		return nil
	}
	p := part{role: rolePull, deployment: exact}
	unlock, err := e.lock(ctx, p) // wait for the pull, in case it is still running
	if err != nil {
		return err
	}
	defer unlock()
	if !intent.open() {
		return nil
	}
	if err := e.claimPulled(ctx, intent, id); err != nil {
		return err
	}
	return intent.end()
}

// claimPulled adds the ownership tag to a pulled image, unless it was present before the pull.
func (e *Engine) claimPulled(ctx context.Context, i pullMarker, id string) error {
	before, err := i.before()
	if err != nil || slices.Contains(before, id) {
		return err
	}
	return e.tagImage(ctx, id, e.ownTag(id))
}
