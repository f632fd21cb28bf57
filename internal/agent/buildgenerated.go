package agent

import (
	"context"
	"fmt"
	"io"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// Generated is a build with a Dockerfile that was generated from the source.
type Generated struct {
	// Configure replaces the Dockerfile, the context and the secrets of a build. b.Secrets must hold the deployment's variables.
	Configure func(ctx context.Context, b *engine.Build)
	// Site is set if the image contains a static site.
	Site *GeneratedSite
}

// GeneratedSite converts a built image to a static site.
type GeneratedSite struct {
	// Archive writes the site as a tar. It calls save to get the image.
	Archive func(save func(io.Writer) error, w io.Writer) error
	// Inspect returns the manifest and the warnings for that tar.
	Inspect func(ctx context.Context, archive Blob) (Inspection, error)
}

// siteImageKey is the metadata key for the ID of the image that a site was extracted from. The builder keeps that image as long
// as the deployment is retained, because a project's build cache is removed with its last image.
const siteImageKey = "site_image"

// buildGeneratedSite builds a site in an image, and stores its files as the artifact's content.
func (st *step) buildGeneratedSite(ctx context.Context, archive Blob, build fsm.Build, found Inspection, report *fsm.StepReport) error {
	ref, err := st.build(ctx, archive, build, found.Env, found.Generated)
	if err != nil {
		return fmt.Errorf("failed to build the site: %w", err)
	}
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		save := func(w io.Writer) error { return st.a.cfg.Apps.Images.Save(ctx, ref, w) }
		_ = w.CloseWithError(found.Generated.Site.Archive(save, w)) // never fails for a pipe
	}()
	held, err := st.a.cfg.Blobs.Put(ctx, r)
	_ = r.Close() // never fails for a pipe
	if <-done; err != nil {
		return fmt.Errorf("failed to store the built site: %w", err)
	}
	content, err := st.a.cfg.Blobs.Open(held.Digest)
	if err != nil {
		return fmt.Errorf("failed to open the built site: %w", err)
	}
	defer content.Close()
	site, err := found.Generated.Site.Inspect(ctx, content)
	if err != nil {
		return err
	}
	st.log.warnOfSource(site.Warnings)
	if err := st.buildSite(ctx, content, site, "", report); err != nil {
		return err
	}
	report.Artifact.Content, report.Artifact.Format = held.Digest, "tar"
	report.Held, report.Metadata[siteImageKey] = append(report.Held, held), ref.ID
	return nil
}
