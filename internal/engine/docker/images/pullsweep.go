package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// pullMarker is the path of a marker file for a started pull. The file lists the images that the engine had before the
// pull, so that after a crash the pulled image can be told apart from users' images.
type pullMarker string

// pulls returns the directory of the marker files.
func (st *Store) pulls() string { return filepath.Join(st.Config.DataDir, "docker", "pulling") }

func (st *Store) pullMarker(exact string) pullMarker {
	return pullMarker(filepath.Join(st.pulls(), url.QueryEscape(exact)))
}

// unfinishedPulls returns the digest references of the unfinished pulls.
func (st *Store) unfinishedPulls() (exact []string, err error) {
	entries, err := os.ReadDir(st.pulls())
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
func (st *Store) interruptedFor(i pullMarker) time.Duration {
	info, err := os.Stat(string(i))
	if err != nil {
		return 0
	}
	return max(0, min(time.Since(info.ModTime()), time.Since(st.Opened)))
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
func (st *Store) endPulls(ctx context.Context, img image.InspectResponse) error {
	if len(img.RepoTags)+len(img.RepoDigests) == 0 {
		begun, err := st.unfinishedPulls()
		if err != nil {
			return err
		}
		for _, exact := range begun {
			before, err := st.pullMarker(exact).before()
			if err != nil {
				return err
			}
			if !slices.Contains(before, img.ID) {
				// Keep the marker file for now. Which pull the image belongs to is known only once the engine has set
				// its digest.
				return st.tagImage(ctx, img.ID, st.OwnTag(img.ID))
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
		if err := st.endPull(ctx, named.Repository()+"@"+named.Digest(), img.ID); err != nil {
			return err
		}
	}
	return nil
}

func (st *Store) endPull(ctx context.Context, exact, id string) error {
	intent := st.pullMarker(exact)
	if !intent.open() {
		return nil
	}
	p := daemon.Part{Role: daemon.RolePull, Deployment: exact}
	unlock, err := st.Lock(ctx, p) // wait for the pull, in case it is still running
	if err != nil {
		return err
	}
	defer unlock()
	if !intent.open() {
		return nil
	}
	if err := st.claimPulled(ctx, intent, id); err != nil {
		return err
	}
	return intent.end()
}

// claimPulled adds the ownership tag to a pulled image, unless it was present before the pull.
func (st *Store) claimPulled(ctx context.Context, i pullMarker, id string) error {
	before, err := i.before()
	if err != nil || slices.Contains(before, id) {
		return err
	}
	return st.tagImage(ctx, id, st.OwnTag(id))
}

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
func (st *Store) SweepPulls(ctx context.Context, keep func(names []string) bool) error {
	var failed []error
	unwritten, _ := fs.Glob(os.DirFS(st.pulls()), disk.NewPrefix+"*") // the pattern is valid
	for _, name := range unwritten {                                  // markers that a killed process was writing
		failed = append(failed, pullMarker(filepath.Join(st.pulls(), name)).end())
	}
	return errors.Join(append(failed, st.CleanUpPulls(ctx, 0, keep))...)
}

// CleanUpPulls cleans up the pulls that were interrupted at least the given duration ago. It is safe to run alongside
// other work.
func (st *Store) CleanUpPulls(ctx context.Context, least time.Duration, keep func(names []string) bool) error {
	begun, err := st.unfinishedPulls()
	failed := []error{err}
	for _, exact := range begun {
		if st.interruptedFor(st.pullMarker(exact)) >= least {
			failed = append(failed, st.cleanUpPull(ctx, exact, keep))
		}
	}
	return errors.Join(failed...)
}

// cleanUpPull cleans up one pull, unless it is still running.
func (st *Store) cleanUpPull(ctx context.Context, exact string, keep func(names []string) bool) error {
	p, intent := daemon.Part{Role: daemon.RolePull, Deployment: exact}, st.pullMarker(exact)
	brief, cancel := context.WithTimeout(ctx, pullsBusy)
	defer cancel()
	unlock, err := st.Lock(brief, p)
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
	img, err := st.InspectImage(ctx, exact)
	if cerrdefs.IsNotFound(err) {
		if st.interruptedFor(intent) < pullsEnd {
			return nil
		}
		return intent.end()
	}
	if err == nil {
		err = st.claimPulled(ctx, intent, img.ID)
	}
	if err == nil {
		err = st.removeUnused(ctx, img.ID, keep)
	}
	if err != nil {
		return err
	}
	return intent.end()
}

// removeUnused removes one of Kontiki's images if no deployment uses or needs it.
func (st *Store) removeUnused(ctx context.Context, id string, keep func(names []string) bool) error {
	if err := daemon.Acquire(ctx, st.naming); err != nil { // keeps a deployment from tagging it concurrently
		return err
	}
	defer func() { <-st.naming }()
	img, err := st.InspectImage(ctx, id)
	if err != nil {
		return err
	}
	known, err := st.imageAliases(img)
	if err != nil {
		return err
	}
	if keep(known) || slices.ContainsFunc(img.RepoTags, func(tag string) bool { return strings.HasPrefix(tag, st.appRepository("")) }) {
		return nil
	}
	return st.releaseImage(ctx, &fsm.Deployment{}, img)
}
