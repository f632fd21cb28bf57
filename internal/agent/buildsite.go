package agent

import (
	"bytes"
	"context"
	"fmt"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// buildSite writes the manifest and stores it on a majority of nodes. The source archive serves as the content:
// together with the manifest, it produces the same release on every node.
func (st *step) buildSite(ctx context.Context, archive Blob, found Inspection, root string, report *fsm.StepReport) error {
	src, m := st.d.Source, found.Site
	if m == nil {
		read, err := st.a.cfg.Sites.Manifest(ctx, archive, src.Format, root)
		if err != nil {
			return fmt.Errorf("failed to read the source archive: %w", err)
		}
		m = &read
	}
	if err := st.requireLevel(m.Requires); err != nil {
		return err
	}
	encoded, level := m.Encoded, st.a.cfg.Replica.State().Level()
	if m.Dated != nil && level.Has(feature.SiteTimestamps) {
		before := st.manifestBefore(ctx)
		encoded = m.Dated(before, st.d.CreatedAt.Std())
		if before != nil {
			_ = before.Close() // the file is read-only, so a close error loses no data
		}
	}
	st.log.line("info", fmt.Sprintf("static site: %d files, %d bytes", m.Files, m.Bytes))
	held, err := st.a.cfg.Blobs.Put(ctx, bytes.NewReader(encoded))
	if err != nil {
		return fmt.Errorf("failed to store the manifest: %w", err)
	}
	report.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: src.Digest, Format: src.Format, Manifest: held.Digest,
		Files: m.Files, Bytes: m.Bytes, Rules: m.Rules && level.Has(feature.SiteRules), RulesVersion: m.RulesVersion}
	report.Held = []fsm.Held{held}
	report.Metadata = map[string]string{"files": fmt.Sprint(m.Files), "bytes": fmt.Sprint(m.Bytes), "kind": "static"}
	return nil
}

// manifestBefore opens the manifest of the project's active deployment. It returns nil if that deployment is not a
// static site or its manifest is unavailable. In that case, unchanged files do not keep their earlier modification
// times.
func (st *step) manifestBefore(ctx context.Context) Blob {
	s := st.a.cfg.Replica.State()
	active := s.ActiveOf(s.Project(st.d.Project))
	if active == nil || active.Artifact == nil || active.Artifact.Manifest == "" || st.a.cfg.Blobs.Ensure(ctx, active.Artifact.Manifest) != nil {
		return nil
	}
	f, err := st.a.cfg.Blobs.Open(active.Artifact.Manifest)
	if err != nil {
		return nil
	}
	return f
}
