package toolbox

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

const (
	repository  = "kontiki/server"
	BinaryPath  = "/kontiki" // path in the image
	labelBinary = "kontiki.binary"
	// importedAs is the import comment that identifies a server image. Unlike labels, it is not inherited by derived
	// images. Do not change the text: existing images are matched by it.
	importedAs = "kontiki's project server"
)

// Settings for the containers of the image.
const (
	MemoryLimit = 256 << 20 // bytes, including the page cache, which the kernel reclaims under pressure
	SoftMemory  = "GOMEMLIMIT=192MiB"
	Nobody      = "65534:65534" // user and group of a container that does not need root
)

// Binary is the program in the server image.
type Binary struct {
	Path   string
	Digest string // hex SHA-256
}

// Tag returns the tag of this binary's image.
func (b Binary) Tag() string { return repository + ":" + b.Digest[:16] }

// ReadBinary checks that the file can run in an otherwise empty image, and computes its digest.
func ReadBinary(path string) (Binary, error) {
	f, err := os.Open(path)
	if err != nil {
		return Binary{}, fmt.Errorf("failed to open the static site server's binary: %w", err)
	}
	defer f.Close()
	exe, err := elf.NewFile(f)
	if err != nil {
		return Binary{}, errs.New(errs.Invalid, "the static site server binary %s is not a Linux executable: %w", path, err)
	}
	for _, p := range exe.Progs {
		if p.Type == elf.PT_INTERP {
			return Binary{}, errs.New(errs.Invalid, "the static site server binary %s is dynamically linked, but its image has no shared libraries", path).
				WithHint("build kontiki with CGO_ENABLED=0")
		}
	}
	h := sha256.New()
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return Binary{}, fmt.Errorf("failed to read the static site server's binary: %w", err)
	}
	if _, err := io.Copy(h, f); err != nil {
		return Binary{}, fmt.Errorf("failed to read the static site server's binary: %w", err)
	}
	return Binary{Path: path, Digest: hex.EncodeToString(h.Sum(nil))}, nil
}

// creatingServerImage is the log line for creating the server image, which takes from seconds to a minute on a slow disk.
const creatingServerImage = "[1/1] create the site server image (first use on this Docker engine)"

// DiscardProgress discards progress.
func DiscardProgress(string, int) {}

// EnsureImage ensures that the engine has this binary's image under its tag, and returns its ID. If the tag points to
// an image with different content, the tag is moved.
func (tb *Toolbox) EnsureImage(ctx context.Context, progress engine.ProgressFunc) (id string, err error) {
	if tb.creatingImage.Load() {
		progress(creatingServerImage, -1) // another project's server is creating the image
	}
	if err := daemon.Acquire(ctx, tb.image); err != nil {
		return "", err
	}
	defer func() { <-tb.image }()
	if id, err = tb.serverImage(ctx); err != nil || id != "" {
		return id, err
	}
	if err := fault.Point("docker.image.before"); err != nil {
		return "", err
	}
	tb.creatingImage.Store(true)
	defer tb.creatingImage.Store(false)
	progress(creatingServerImage, 0)
	began := time.Now()
	err = daemon.CallWithin(ctx, tb.Limits.Image, "create the server's image "+tb.Binary.Tag(), func(ctx context.Context) error { return tb.ImportImage(ctx, progress) })
	if err == nil {
		err = tb.DropUntagged(ctx)
	}
	if err != nil {
		return "", err
	}
	progress(fmt.Sprintf("%s: took %s", creatingServerImage, time.Since(began).Round(100*time.Millisecond)), 100)
	tb.Config.Logger.Info("static site server image created", "image", tb.Binary.Tag())
	if err := fault.Point("docker.image.after"); err != nil {
		return "", err
	}
	if id, err = tb.serverImage(ctx); err == nil && id == "" {
		err = errs.New(errs.DockerError, "the Docker engine reported that it imported the image %s, but the image is missing", tb.Binary.Tag())
	}
	return id, err
}

// serverImage returns the ID of this binary's image, or "" if the engine has none under its tag.
func (tb *Toolbox) serverImage(ctx context.Context) (string, error) {
	found, err := tb.InspectImage(ctx, tb.Binary.Tag())
	if cerrdefs.IsNotFound(err) {
		return "", nil
	}
	if err != nil || found.Config == nil || found.Config.Labels[labelBinary] != tb.Binary.Digest {
		return "", err
	}
	return found.ID, nil
}

// DropServerImage removes the image of a removed server, unless a container of any node still uses it. The image is
// re-created when it is needed again. An image that a user has tagged or built on is kept.
func (tb *Toolbox) DropServerImage(ctx context.Context, id string) {
	img, err := tb.InspectImage(ctx, id)
	named := func(tag string) bool { return !strings.HasPrefix(tag, repository+":") }
	if err == nil && img.Comment == importedAs && !slices.ContainsFunc(img.RepoTags, named) {
		for _, name := range append(img.RepoTags, id) {
			_, failed := tb.DeleteImage(ctx, name)
			err = errors.Join(err, failed)
		}
	}
	if err != nil && !cerrdefs.IsNotFound(err) {
		tb.Config.Logger.Warn("cannot remove an unused static site server image", "image", id, "error", err)
	}
}

// DropUntagged removes this binary's images that have lost their tag. This happens when nodes that share an engine each
// import the image at the same time.
func (tb *Toolbox) DropUntagged(ctx context.Context) error {
	found, err := tb.ListImages(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("dangling", "true"),
		filters.Arg("label", labelBinary+"="+tb.Binary.Digest))})
	for _, img := range found {
		tb.DropServerImage(ctx, img.ID)
	}
	return err
}

// oldImage is the age from which DropOldImages removes an image. Another node on this engine may be about to use a newer one.
const oldImage = time.Hour

// DropOldImages removes the unused images of other binaries, which their helper containers have left behind. An engine that is
// opened to leave the cluster has no binary, so it removes those of all binaries.
func (tb *Toolbox) DropOldImages(ctx context.Context) {
	found, err := tb.ListImages(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("label", labelBinary))})
	if err != nil && ctx.Err() == nil {
		tb.Config.Logger.Warn("cannot list unused helper images", "error", err)
	}
	for _, img := range found {
		if digest := img.Labels[labelBinary]; digest != "" && digest != tb.Binary.Digest && time.Since(time.Unix(img.Created, 0)) > oldImage {
			tb.DropServerImage(ctx, img.ID)
		}
	}
}

// ImportImage imports a file system that contains only the binary, and reports the progress.
func (tb *Toolbox) ImportImage(ctx context.Context, progress engine.ProgressFunc) error {
	r, w := io.Pipe()
	packed := make(chan struct{})
	go func() {
		defer close(packed)
		_ = w.CloseWithError(pack(w, tb.Binary.Path, progress)) // never fails for a pipe
	}()
	defer func() { <-packed }()
	defer r.CloseWithError(errors.New("the Docker engine closed the stream early"))
	answer, err := tb.API.ImageImport(ctx, image.ImportSource{Source: r, SourceName: "-"}, tb.Binary.Tag(),
		image.ImportOptions{Message: importedAs, Changes: []string{"LABEL " + labelBinary + "=" + tb.Binary.Digest}})
	if err != nil {
		return err
	}
	defer answer.Close()
	return daemon.ReadMessages(answer, func(daemon.Message) {})
}

// pack writes a tar archive with the file as /kontiki.
func pack(w io.Writer, path string, progress engine.ProgressFunc) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("failed to open the static site server's binary: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("failed to stat the static site server's binary: %w", err)
	}
	t := tar.NewWriter(w)
	if err := t.WriteHeader(&tar.Header{Name: BinaryPath[1:], Mode: 0o755, Size: info.Size(), Typeflag: tar.TypeReg}); err != nil {
		return fmt.Errorf("failed to pack the static site server's binary: %w", err)
	}
	report := func(read int64) { progress("", int(read*100/max(info.Size(), 1))) }
	if _, err := io.Copy(t, iofunc.AfterRead(f, report)); err != nil {
		return fmt.Errorf("failed to pack the static site server's binary: %w", err)
	}
	return t.Close()
}
