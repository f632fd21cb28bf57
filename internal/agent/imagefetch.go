package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/secret/credential"
)

// keepsArtifact reports whether the deployment may still go live or be the target of a rollback.
func keepsArtifact(d *fsm.Deployment) bool {
	return d.Artifact != nil && !d.GivenUp()
}

// ensureImage ensures that this node's engine has the deployment's image. It tries, in order, a pull by digest, the
// stored blob and another node's engine.
func (a *Agent) ensureImage(ctx context.Context, d *fsm.Deployment, log *stepLog) (held []fsm.Held, err error) {
	img := d.Artifact.Image
	if img == nil {
		return nil, errs.New(errs.Internal, "the build output of deployment %s has no image", d.ID)
	}
	here, err := a.cfg.Apps.Images.Has(ctx, *img)
	if err != nil || here {
		return nil, err
	}
	var tried []error
	for _, way := range []struct {
		name string
		open bool
		try  func() error
	}{
		{"the registry", img.Reference != "", func() error { return a.pullExact(ctx, d, log) }},
		{"the cluster's stored copy", d.Artifact.Content != "", func() error { return a.loadBlob(ctx, d.Artifact.Content, *img) }},
		{"another node", true, func() error { return a.loadFromPeer(ctx, *img) }},
	} {
		if !way.open {
			continue
		}
		err := way.try()
		if err == nil {
			log.line("info", fmt.Sprintf("fetched image %s from %s", img.ID, way.name))
			if d.Artifact.Content != "" && way.name == "the cluster's stored copy" {
				held = []fsm.Held{{Digest: d.Artifact.Content, Nodes: []string{a.cfg.Node}}}
			}
			return held, nil
		}
		if ctx.Err() != nil || errs.CodeOf(err) == errs.DiskFull || errs.CodeOf(err) == errs.NoEngine {
			return nil, fmt.Errorf("failed to fetch image %s (%d bytes) from %s: %w", img.ID, d.Artifact.Bytes, way.name, err)
		}
		log.line("info", fmt.Sprintf("cannot fetch image %s from %s: %v", img.ID, way.name, err))
		tried = append(tried, fmt.Errorf("%s: %w", way.name, err))
	}
	return nil, missing(img.ID, tried)
}

// isUnreachable reports whether err could be caused by a temporarily unreachable registry, node or engine.
// errs.BlobMissing does not count: it means that every node that could have the blob has responded.
func isUnreachable(err error) bool {
	return errs.CodeOf(err) != errs.BlobMissing && errs.Transient(err) || errors.Is(err, errs.New(errs.Unavailable, ""))
}

// missing returns an error that lists the failed attempts to get an image. It is retryable if a source may be
// temporarily unreachable.
func missing(id string, tried []error) error {
	code := errs.ImageMissing
	if slices.ContainsFunc(tried, isUnreachable) {
		code = errs.Unavailable
	}
	return errs.New(code, "image %s was not found on any node or registry: %w", id, errs.Join(tried...)).
		WithHint("start a node or registry that has the image, or redeploy")
}

// Obtainable returns nil if this node's engine or the registry has the deployment's image, and otherwise an error that
// explains why. Only errs.ImageMissing proves that the image is unavailable.
func (a *Agent) Obtainable(ctx context.Context, d *fsm.Deployment) error {
	img := *d.Artifact.Image
	here, err := a.cfg.Apps.Images.Has(ctx, img)
	if err != nil || here {
		return asUnavailable(err)
	}
	if img.Reference == "" {
		return errs.New(errs.ImageMissing, "the Docker engine of node %q does not have image %s", a.cfg.Node, img.ID)
	}
	var c credential.Credential
	if src := d.Source.Image; src != nil {
		if c, err = a.openCredential(ctx, d.Project, src.Credential); err != nil {
			return asUnavailable(err)
		}
	}
	_, err = a.cfg.Apps.Images.CheckRegistry(ctx, img.Reference, c)
	if errs.CodeOf(err) == errs.ImageMissing && ctx.Err() == nil && !isUnreachable(err) {
		if c.Secret == "" {
			return err
		}
		said := a.cfg.Apps.Mask([]string{c.Secret})(err.Error()) // the error is logged, and the registry may have echoed the secret
		return errs.New(errs.ImageMissing, "%s", said)
	}
	return asUnavailable(err)
}

// asUnavailable wraps err as errs.Unavailable, so that it is not taken as proof that the image is missing.
func asUnavailable(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(errs.Unavailable, "%w", err)
}

// pullExact pulls the image by its digest and fails if the registry returns a different image.
func (a *Agent) pullExact(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	img := d.Artifact.Image
	src := fsm.Image{Reference: img.Reference, Pull: fsm.PullMissing}
	if d.Source.Image != nil {
		src.Credential = d.Source.Image.Credential
	}
	c, err := a.credential(ctx, d.Project, src.Credential, log)
	if err != nil {
		return err
	}
	if err := fault.Point("agent.fetch.before"); err != nil {
		return err
	}
	got, err := a.cfg.Apps.Images.Pull(ctx, src, c, log.progress)
	if err != nil {
		return err
	}
	if here, err := a.cfg.Apps.Images.Has(ctx, *img); err != nil {
		return err
	} else if !here {
		return errs.New(errs.Digest, "%s resolved to image ID %s, expected %s", img.Reference, got.ID, img.ID)
	}
	return fault.Point("agent.fetch.after")
}

// claim tags an image for the deployment, so that cleanup can find it if the deployment ends before the image is
// reported. For that reason the image is tagged even if the step has just been canceled.
func (a *Agent) claim(ctx context.Context, d *fsm.Deployment, img fsm.ImageRef) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	if err := a.cfg.Apps.Images.Tag(ctx, d.Project, d.ID, img); err != nil {
		return fmt.Errorf("failed to tag image %s: %w", img.ID, err)
	}
	return nil
}

func (a *Agent) loadBlob(ctx context.Context, digest string, img fsm.ImageRef) error {
	if err := a.cfg.Blobs.Ensure(ctx, digest); err != nil {
		return err
	}
	f, err := a.cfg.Blobs.Open(digest)
	if err != nil {
		return err
	}
	defer f.Close()
	return a.load(ctx, f, img)
}

func (a *Agent) loadFromPeer(ctx context.Context, img fsm.ImageRef) error {
	_, archive, err := a.cfg.Apps.Peers.FetchImage(ctx, img.ID)
	if errs.CodeOf(err) == errs.ImageMissing && img.Reference != "" { // an engine with a different image store may know the image only by its reference
		_, archive, err = a.cfg.Apps.Peers.FetchImage(ctx, img.Reference)
	}
	if err != nil {
		return err
	}
	defer archive.Close()
	return a.load(ctx, archive, img)
}

func (a *Agent) load(ctx context.Context, r io.Reader, img fsm.ImageRef) error {
	if err := fault.Point("agent.load.before"); err != nil {
		return err
	}
	if err := a.cfg.Apps.Images.Load(ctx, r, img); err != nil {
		return fmt.Errorf("failed to load image %s: %w", img.ID, err)
	}
	return fault.Point("agent.load.after")
}
