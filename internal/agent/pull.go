package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// ensurePulled fetches the source: it stores a tree's archive on a majority of nodes, or pulls an image to the
// builder's engine.
func (st *step) ensurePulled(ctx context.Context) (report fsm.StepReport, err error) {
	if err := fault.Point("agent.pulling_source.before"); err != nil {
		return report, err
	}
	switch st.d.Source.Type {
	case fsm.SourceGit:
		report, err = st.pullGit(ctx)
	case fsm.SourceImage:
		report, err = st.pullImage(ctx)
	default:
		report, err = st.pullUpload(ctx)
	}
	if err != nil {
		return fsm.StepReport{}, err
	}
	return report, fault.Point("agent.pulling_source.after")
}

func (st *step) pullUpload(ctx context.Context) (fsm.StepReport, error) {
	src := st.d.Source
	if err := st.a.cfg.Blobs.Ensure(ctx, src.Digest); err != nil {
		return fsm.StepReport{}, fmt.Errorf("failed to fetch the uploaded archive: %w", err)
	}
	st.log.line("info", fmt.Sprintf("fetched archive %s, %d bytes", src.Digest, src.Size))
	return fsm.StepReport{Held: []fsm.Held{{Digest: src.Digest, Size: src.Size, Nodes: []string{st.a.cfg.Node}}}}, nil
}

// pullGit archives the commit's tree. It reuses the archive of an earlier clone.
func (st *step) pullGit(ctx context.Context) (fsm.StepReport, error) {
	src := st.d.Source
	if src.Digest != "" {
		report, err := st.pullUpload(ctx)
		if errs.CodeOf(err) != errs.BlobMissing {
			return report, err
		}
	}
	c, err := st.a.credential(ctx, st.d.Project, src.Git.Credential, st.log)
	if err != nil {
		return fsm.StepReport{}, err
	}
	if err := fault.Point("agent.clone.before"); err != nil {
		return fsm.StepReport{}, err
	}
	tree, err := st.a.cfg.Apps.Sources.Clone(ctx, st.d, *src.Git, c, st.log.progress)
	if err != nil {
		return fsm.StepReport{}, fmt.Errorf("failed to clone %s: %w", src.Git.URL, err)
	}
	defer tree.Archive.Close()
	st.log.line("info", fmt.Sprintf("resolved %s to commit %s", cmp.Or(src.Git.Ref, "HEAD"), tree.Commit))
	held, err := st.a.cfg.Blobs.Put(ctx, tree.Archive)
	if err != nil {
		return fsm.StepReport{}, fmt.Errorf("failed to store the files of %s: %w", src.Git.URL, err)
	}
	report := fsm.StepReport{Held: []fsm.Held{held}, Metadata: map[string]string{"commit": tree.Commit},
		Resolved: &fsm.Resolved{Commit: tree.Commit, Digest: held.Digest, Size: held.Size, Format: tree.Format}}
	return report, fault.Point("agent.clone.after")
}

// pullImage gets the image onto this node's engine and makes it available to other nodes: by its registry digest, or as
// a blob if the image is in no registry.
func (st *step) pullImage(ctx context.Context) (fsm.StepReport, error) {
	var pinned fsm.StepReport
	if reused, err := st.reusePulled(ctx, &pinned); reused || err != nil {
		return pinned, err
	}
	img, err := st.obtain(ctx)
	if err != nil {
		return fsm.StepReport{}, err
	}
	_, digest, _ := strings.Cut(img.Reference, "@")
	st.log.line("info", fmt.Sprintf("resolved %s to image ID %s (digest: %s)", st.d.Source.Image.Reference, img.ID,
		cmp.Or(digest, "none")))
	report := fsm.StepReport{Metadata: map[string]string{"kind": "image", "image": img.ID}, Resolved: &fsm.Resolved{ImageDigest: digest}}
	if digest != "" {
		report.Metadata["image_digest"] = digest
	}
	if usersOf(st.a.cfg.Replica.State(), st.d, engine.Image{ImageRef: img.ImageRef}).private {
		report.Metadata[fsm.MetadataPrivateImage] = "true"
	}
	art := img.artifact(st.a.cfg.Replica.State().Level())
	if err := st.declare(ctx, art, st.d.Spec); err != nil {
		return fsm.StepReport{}, err
	}
	if img.Reference == "" {
		if err := st.ensureSaved(ctx, art, &img, &report); err != nil {
			return fsm.StepReport{}, err
		}
	}
	report.Artifact = art
	return report, nil
}

// obtained is an image on this node's engine, with the blob that contains it, if known.
type obtained struct {
	fsm.ImageRef
	held fsm.Held // the blob that the image was loaded from, if any
}

// artifact returns the image as an artifact, with only the fields that the cluster level allows.
func (o obtained) artifact(level fsm.Level) *fsm.Artifact {
	ref := o.ImageRef
	if !level.Has(feature.ImageIdentity) {
		ref.Identity, ref.Platforms = "", nil
	}
	return &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: o.Bytes, Image: &ref}
}

// obtain pulls the image according to its pull policy. If neither the engine nor the registry has it, it tries the
// other nodes' engines.
func (st *step) obtain(ctx context.Context) (obtained, error) {
	src := *st.d.Source.Image
	if image := st.a.cfg.Replica.State().WritersImage(st.d); image != "" && src.Pull != fsm.PullAlways && src.Pull != fsm.PullNever {
		st.log.line("info", "using the image that wrote the existing data; to use the tag's current image, deploy with --pull always")
		src.Reference = image
	}
	c, err := st.a.credential(ctx, st.d.Project, src.Credential, st.log)
	if err != nil {
		return obtained{}, err
	}
	if err := fault.Point("agent.pull.before"); err != nil {
		return obtained{}, err
	}
	ref, err := st.a.cfg.Apps.Images.Pull(ctx, src, c, st.log.progress)
	if errs.CodeOf(err) == errs.ImageMissing && src.Pull != fsm.PullAlways {
		return st.obtainFromPeer(ctx, src.Reference, c, err)
	}
	if errs.CodeOf(err) == errs.ImageMissing && isUnreachable(err) {
		return obtained{}, errs.New(errs.Unavailable, "failed to pull %s: %w", src.Reference, err).WithHint("%s", errs.From(err).Hint)
	}
	if err != nil {
		return obtained{}, fmt.Errorf("failed to pull %s: %w", src.Reference, err)
	}
	if err := st.authorizeLocal(ctx, ref, c); err != nil {
		return obtained{}, err
	}
	if err := st.a.claim(ctx, st.d, ref); err != nil {
		return obtained{}, err
	}
	ref.Platforms = st.platforms(ctx, ref, c)
	return obtained{ImageRef: ref}, fault.Point("agent.pull.after")
}

// platforms returns the platforms that a registry image is available for. In a mixed-platform cluster it asks the
// registry even if the engine already had the image. If the registry does not respond quickly, it returns this node's
// platform.
func (st *step) platforms(ctx context.Context, ref fsm.ImageRef, c credential.Credential) []string {
	s := st.a.cfg.Replica.State()
	own := s.Node(st.a.cfg.Node)
	other := func(n *fsm.Node) bool { return n.Platform != "" && n.Platform != own.Platform }
	if ref.Reference == "" || len(ref.Platforms) > 0 || own == nil || own.Platform == "" || !slices.ContainsFunc(slices.Collect(s.Nodes()), other) {
		return ref.Platforms
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	found, err := st.a.cfg.Apps.Images.CheckRegistry(ctx, ref.Reference, c)
	if err != nil || len(found) == 0 {
		return []string{own.Platform}
	}
	return found
}

// obtainFromPeer fetches an image from another node's engine. The parameter pulled is the error of the failed pull.
func (st *step) obtainFromPeer(ctx context.Context, reference string, c credential.Credential, pulled error) (obtained, error) {
	st.log.line("info", fmt.Sprintf("%s; looking for the image on other nodes", errs.From(pulled).Message))
	found, archive, err := st.a.cfg.Apps.Peers.FetchImage(ctx, reference)
	if errs.CodeOf(err) == errs.ImageMissing {
		code := errs.ImageMissing
		if isUnreachable(pulled) {
			code = errs.Unavailable
		}
		return obtained{}, errs.New(code, "%w; %v", pulled, err).WithHint("%s", errs.From(pulled).Hint)
	}
	if err != nil {
		return obtained{}, fmt.Errorf("failed to fetch %s from another node: %w", reference, err)
	}
	defer archive.Close()
	if st.restricted() {
		if err := st.authorizeImage(ctx, reference, found, c); err != nil {
			return obtained{}, err
		}
	}
	img := found.ImageRef
	held, size := st.a.stored(st.d, img)
	if held.Digest == "" {
		if held, err = st.a.cfg.Blobs.Put(ctx, archive); err != nil {
			return obtained{}, fmt.Errorf("failed to store image %s: %w", img.ID, err)
		}
		size = held.Size
	}
	here, err := st.a.cfg.Apps.Images.Has(ctx, img)
	if err == nil && !here {
		err = st.a.loadBlob(ctx, held.Digest, img)
	}
	if err == nil {
		err = st.a.claim(ctx, st.d, img)
	}
	img.Bytes = size
	return obtained{ImageRef: img, held: held}, err
}

// stored returns the blob in which an earlier deployment of the project saved the image, and the image's size, so that
// it need not be saved again. It returns the zero value if there is none.
func (a *Agent) stored(d *fsm.Deployment, img fsm.ImageRef) (fsm.Held, int64) {
	s := a.cfg.Replica.State()
	for e := range s.WorkloadsOf(d.Project) {
		if e.ID == d.ID || !keepsArtifact(e) || e.Artifact.Image == nil || !e.Artifact.Image.Is(img.ID) && !e.Artifact.Image.Is(img.Identity) || e.Artifact.Content == "" {
			continue
		}
		if b := s.Blob(e.Artifact.Content); b != nil && len(b.Nodes) > 0 {
			return fsm.Held{Digest: b.Digest, Size: b.Size, Nodes: b.Nodes}, e.Artifact.Bytes
		}
	}
	return fsm.Held{}, 0
}

// ensureSaved adds the image's blob to the artifact, saving the image first unless it is already stored. A damaged copy
// on this node is not reused, because there may be no other to repair it from.
func (st *step) ensureSaved(ctx context.Context, art *fsm.Artifact, img *obtained, report *fsm.StepReport) error {
	held := img.held
	if held.Digest == "" {
		held, _ = st.a.stored(st.d, img.ImageRef)
		if slices.Contains(held.Nodes, st.a.cfg.Node) {
			err := st.a.cfg.Blobs.Verify(ctx, held.Digest, func(ctx context.Context, _ int) error { return ctx.Err() })
			if code := errs.CodeOf(err); code == errs.Digest || code == errs.NotFound {
				st.log.line("info", fmt.Sprintf("saving the image again, because blob %s is damaged or missing", held.Digest))
				held = fsm.Held{}
			}
		}
	}
	if held.Digest == "" {
		var err error
		held, err = st.save(ctx, img.ImageRef)
		if errors.Is(err, engine.ErrIncompleteImage) { // it still runs on this node
			st.log.line("info", fmt.Sprintf("warning: the image is not saved, so backups omit it and other nodes may be unable to run it: %v", err))
			return nil
		}
		if err != nil {
			return fmt.Errorf("failed to save image %s: %w", img.ID, err)
		}
		report.Held = append(report.Held, held)
		st.log.line("info", fmt.Sprintf("saved the image as blob %s, %d bytes", held.Digest, held.Size))
	} else {
		st.log.line("info", fmt.Sprintf("the image is already stored as %s", held.Digest))
		report.Held = append(report.Held, held)
	}
	art.Content, art.Format = held.Digest, fsm.FormatImage
	return nil
}

// save streams the image from the engine into a blob.
func (st *step) save(ctx context.Context, img fsm.ImageRef) (fsm.Held, error) {
	if err := fault.Point("agent.save.before"); err != nil {
		return fsm.Held{}, err
	}
	r, w := io.Pipe()
	saved := make(chan error, 1)
	go func() {
		err := st.a.cfg.Apps.Images.Save(ctx, img, w)
		_ = w.CloseWithError(err) // never fails for a pipe
		saved <- err
	}()
	held, err := st.a.cfg.Blobs.Put(ctx, r)
	_ = r.CloseWithError(errs.New(errs.Unavailable, "the blob store closed the stream early")) // never fails for a pipe
	if failed := <-saved; errors.Is(failed, engine.ErrIncompleteImage) {
		err = failed
	}
	if err != nil {
		return fsm.Held{}, err
	}
	return held, fault.Point("agent.save.after")
}
