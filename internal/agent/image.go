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
)

// keepsArtifact reports whether the deployment may still come to serve, or to be rolled back to.
func keepsArtifact(d *fsm.Deployment) bool {
	return d.Artifact != nil && !d.GivenUp()
}

// ensureImage makes this node's engine have the deployment's image: pulled by its digest, loaded from its blob, or fetched
// from another node's engine, whichever works first.
func (a *Agent) ensureImage(ctx context.Context, d *fsm.Deployment, log *stepLog) (held []fsm.Held, err error) {
	img := d.Artifact.Image
	if img == nil {
		return nil, errs.New(errs.Internal, "the artifact of deployment %s names no image", d.ID)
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
		{"the stored blob", d.Artifact.Content != "", func() error { return a.loadBlob(ctx, d.Artifact.Content, *img) }},
		{"another node's engine", true, func() error { return a.loadFromPeer(ctx, *img) }},
	} {
		if !way.open {
			continue
		}
		err := way.try()
		if err == nil {
			log.line("info", fmt.Sprintf("got image %s from %s", img.ID, way.name))
			if d.Artifact.Content != "" && way.name == "the stored blob" {
				held = []fsm.Held{{Digest: d.Artifact.Content, Nodes: []string{a.cfg.Node}}}
			}
			return held, nil
		}
		if ctx.Err() != nil || errs.CodeOf(err) == errs.DiskFull || errs.CodeOf(err) == errs.NoEngine {
			return nil, fmt.Errorf("get image %s of %d bytes from %s: %w", img.ID, d.Artifact.Bytes, way.name, err)
		}
		log.line("info", fmt.Sprintf("cannot get image %s from %s: %v", img.ID, way.name, err))
		tried = append(tried, fmt.Errorf("%s: %w", way.name, err))
	}
	return nil, missing(img.ID, tried)
}

// outOfReach reports whether what is missing may only be out of reach for now: a registry, a node, an engine. A blob that
// nobody has is not, when all that could have it have answered.
func outOfReach(err error) bool {
	return errs.CodeOf(err) != errs.BlobMissing && errs.Transient(err) || errors.Is(err, errs.New(errs.Unavailable, ""))
}

// missing says what was tried for an image; where something may only be out of reach for now, trying again may help.
func missing(id string, tried []error) error {
	code := errs.ImageMissing
	if slices.ContainsFunc(tried, outOfReach) {
		code = errs.Unavailable
	}
	return errs.New(code, "no node and no registry has the image %s: %w", id, errs.Join(tried...)).
		WithHint("bring back a node or the registry that has it, or deploy again")
}

// Obtainable says why this node could not get the image of a deployment, nil when its engine has it or the image's registry
// does. Code ImageMissing is certain; any other is not.
func (a *Agent) Obtainable(ctx context.Context, d *fsm.Deployment) error {
	img := *d.Artifact.Image
	here, err := a.cfg.Apps.Images.Has(ctx, img)
	if err != nil || here {
		return uncertain(err)
	}
	if img.Reference == "" {
		return errs.New(errs.ImageMissing, "the engine of node %q does not have image %s", a.cfg.Node, img.ID)
	}
	var c Credential
	if src := d.Source.Image; src != nil && src.Credential != "" {
		if c, err = a.cfg.Apps.Secrets.Credential(ctx, src.Credential); err != nil {
			return uncertain(fmt.Errorf("open the credential %s: %w", src.Credential, err))
		}
	}
	_, err = a.cfg.Apps.Images.AskRegistry(ctx, img.Reference, c)
	if errs.CodeOf(err) == errs.ImageMissing && ctx.Err() == nil && !outOfReach(err) {
		if c.Secret == "" {
			return err
		}
		said := a.cfg.Apps.Mask([]string{c.Secret})(err.Error()) // it goes into the log, and the registry was shown the secret
		return errs.New(errs.ImageMissing, "%s", said)
	}
	return uncertain(err)
}

// uncertain makes of what went wrong an error that says nothing about what there is.
func uncertain(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(errs.Unavailable, "%w", err)
}

// pullExact pulls the image by its digest; a registry that gives another one is not believed.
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
	got, err := a.cfg.Apps.Images.Pull(ctx, src, c, log.say)
	if err != nil {
		return err
	}
	if here, err := a.cfg.Apps.Images.Has(ctx, *img); err != nil {
		return err
	} else if !here {
		return errs.New(errs.Digest, "%s is image %s, not %s", img.Reference, got.ID, img.ID)
	}
	return fault.Point("agent.fetch.after")
}

// claim names an image that is here for the deployment: by that it is found when the deployment ends before anybody is told
// which image it is. So it is done also when the step is cut off at this moment.
func (a *Agent) claim(ctx context.Context, d *fsm.Deployment, img fsm.ImageRef) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	if err := a.cfg.Apps.Images.Tag(ctx, d.Project, d.ID, img); err != nil {
		return fmt.Errorf("tag image %s: %w", img.ID, err)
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
	if errs.CodeOf(err) == errs.ImageMissing && img.Reference != "" { // an engine with another store may know it by this one only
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
		return fmt.Errorf("load image %s: %w", img.ID, err)
	}
	return fault.Point("agent.load.after")
}
