package agent

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"kontiki/fsm"
)

// buildSite writes the manifest and stores it on a majority. The archive itself is the content: with the manifest it gives
// the same release on every node.
func (st *step) buildSite(ctx context.Context, archive *os.File, found Found, root string, report *fsm.StepReport) error {
	src, m := st.d.Source, found.Site
	if m == nil {
		read, err := st.a.cfg.Sites.Manifest(ctx, archive, src.Format, root)
		if err != nil {
			return fmt.Errorf("read the source's archive: %w", err)
		}
		m = &read
	}
	if err := st.followed(m.Later); err != nil {
		return err
	}
	encoded, level := m.Encoded, st.a.cfg.Replica.State().Level()
	if m.Dated != nil && level >= fsm.Level4 {
		before := st.manifestBefore(ctx)
		encoded = m.Dated(before, st.d.CreatedAt.Std())
		_ = before.Close() // only read
	}
	st.log.line("info", fmt.Sprintf("a static site of %d files, %d bytes", m.Files, m.Bytes))
	held, err := st.a.cfg.Blobs.Put(ctx, bytes.NewReader(encoded))
	if err != nil {
		return fmt.Errorf("store the manifest: %w", err)
	}
	report.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: src.Digest, Format: src.Format, Manifest: held.Digest,
		Files: m.Files, Bytes: m.Bytes, Rules: m.Rules && level >= fsm.Level5}
	report.Held = []fsm.Held{held}
	report.Metadata = map[string]string{"files": fmt.Sprint(m.Files), "bytes": fmt.Sprint(m.Bytes), "kind": "static"}
	return nil
}

// manifestBefore opens the manifest of the version that serves the project, nil when it is no site or its manifest cannot be had:
// files that have not changed are then as young as the source says.
func (st *step) manifestBefore(ctx context.Context) *os.File {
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
