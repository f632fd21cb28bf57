package agent

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// maxWarning is the size limit in bytes for reported warnings. A metadata value holds at most 1,024 bytes, and errs.Line cuts at 900.
const maxWarning = 900

// ensureBuilt inspects the source tree, without trusting any earlier validation, and builds a site or an image from it.
func (st *step) ensureBuilt(ctx context.Context) (fsm.StepReport, error) {
	if err := fault.Point("agent.building.before"); err != nil {
		return fsm.StepReport{}, err
	}
	src := st.d.Source
	if err := st.a.cfg.Blobs.Ensure(ctx, src.Digest); err != nil {
		return fsm.StepReport{}, fmt.Errorf("failed to fetch the source archive: %w", err)
	}
	archive, err := st.a.cfg.Blobs.Open(src.Digest)
	if err != nil {
		return fsm.StepReport{}, fmt.Errorf("failed to open the source archive: %w", err)
	}
	defer archive.Close()
	build := st.buildSource
	if st.d.Service != "" {
		build = st.buildService
	}
	report, err := build(ctx, archive)
	if err != nil {
		return fsm.StepReport{}, err
	}
	return report, fault.Point("agent.building.after")
}

// buildSource builds a site or an image from the source tree, or declares its services.
func (st *step) buildSource(ctx context.Context, archive Blob) (fsm.StepReport, error) {
	found, err := st.a.cfg.Apps.Sources.Inspect(ctx, archive, st.d)
	if err != nil {
		return fsm.StepReport{}, fmt.Errorf("failed to inspect the source: %w", err)
	}
	st.log.warnOfSource(found.Warnings)
	skip := st.a.cfg.Replica.State().Unaffected(st.d, found.WatchDigest)
	if (skip || found.Kind == fsm.ArtifactImage || found.Declare != nil || found.Generated != nil) && st.early() {
		return fsm.StepReport{}, errDeferred
	}
	if skip {
		st.log.line("info", "skipped: no watched paths changed")
		return fsm.StepReport{Skip: true}, nil
	}
	for _, note := range found.Notes {
		st.log.line("info", note)
	}
	// The level is checked here because a retry may run the build on a node with an older version.
	if err := st.requireLevel(found.Requires); err != nil {
		return fsm.StepReport{}, err
	}
	report := fsm.StepReport{}
	spec := st.d.Spec
	if found.Spec != nil {
		spec, report.SetBy = *found.Spec, found.SetBy
		if needs, has := spec.Needs(), st.a.cfg.Replica.State().Level(); needs > has {
			return fsm.StepReport{}, fsm.UpgradePending(needs, has, nil).WithHint("the project file requires a newer Kontiki version on all nodes: see `kontiki upgrade`")
		}
		st.log.hide(st.a.cfg.Apps.Mask, slices.Collect(maps.Values(found.Env))...)
	}
	if spec.Build, err = st.expandedBuild(ctx, st.d, spec.Build); err != nil {
		return fsm.StepReport{}, err
	}
	switch {
	case found.Declare != nil:
		if report.Spec, err = st.sealed(ctx, found); err == nil {
			err = st.declareServices(ctx, found.Declare, &report)
		}
	case found.Kind == fsm.ArtifactImage:
		err = st.buildImage(ctx, archive, spec, found.Env, found.Generated, &report)
	case found.Generated != nil:
		err = st.buildGeneratedSite(ctx, archive, spec.Build, found, &report)
	default:
		err = st.buildSite(ctx, archive, found, spec.Build.Output, &report)
	}
	if err == nil && found.Declare == nil { // during a long build, the cluster's key may have been rotated and deleted
		report.Spec, err = st.sealed(ctx, found)
	}
	if err != nil {
		return fsm.StepReport{}, err
	}
	if found.Kind == fsm.ArtifactImage {
		report.Metadata[fsm.MetadataGenerated] = fmt.Sprint(found.Generated != nil)
	}
	if found.WatchDigest != "" {
		report.Metadata[fsm.MetadataWatch] = found.WatchDigest
	}
	return report, nil
}

// sealed returns the spec that was read from the source. Its variables are encrypted, so that it can be stored in the
// Raft log. It returns nil if the source has none.
func (st *step) sealed(ctx context.Context, found Inspection) (*fsm.Spec, error) {
	if found.Spec == nil {
		return nil, nil
	}
	spec := *found.Spec
	if len(found.Env) == 0 {
		return &spec, nil
	}
	env, err := st.a.cfg.Apps.Secrets.SealEnv(ctx, found.Env)
	if err != nil {
		return nil, fmt.Errorf("failed to encrypt the project file's variables: %w", err)
	}
	spec.Env = env
	return &spec, nil
}

// requireLevel returns an error if the source uses a feature that older nodes in the cluster do not support.
func (st *step) requireLevel(l RequiredLevel) error {
	has := st.a.cfg.Replica.State().Level()
	if has >= l.Level {
		return nil
	}
	return fsm.UpgradePending(l.Level, has, nil).WithHint("nodes with an older version cannot use %s: see `kontiki upgrade`", l.What)
}

// buildImage waits for a build slot, builds the image and saves it as a blob, because other nodes cannot pull it from a
// registry. The deployment's variables and env (the project file's variables) are available to build steps as secrets.
// generated is nil if the source has a Dockerfile.
func (st *step) buildImage(ctx context.Context, archive Blob, spec fsm.Spec, env map[string]string, generated *Generated, report *fsm.StepReport) error {
	if generated == nil {
		if reused, err := st.reuseBuilt(ctx, archive, spec, report); reused || err != nil {
			return err
		}
	}
	ref, err := st.build(ctx, archive, spec.Build, env, generated)
	if err != nil {
		return fmt.Errorf("failed to build the image: %w", err)
	}
	st.log.line("info", fmt.Sprintf("built image %s, %d bytes", ref.ID, ref.Bytes))
	img := obtained{ImageRef: ref}
	art := img.artifact(st.a.cfg.Replica.State().Level())
	if err := st.declare(ctx, art, spec); err != nil {
		return err
	}
	if err := st.ensureSaved(ctx, art, &img, report); err != nil {
		return err
	}
	report.Artifact = art
	report.Metadata = map[string]string{"kind": "image", "image": ref.ID, "bytes": fmt.Sprint(ref.Bytes)}
	return nil
}

func (st *step) build(ctx context.Context, archive Blob, build fsm.Build, env map[string]string, generated *Generated) (fsm.ImageRef, error) {
	if err := st.acquireBuildSlot(ctx); err != nil {
		return fsm.ImageRef{}, err
	}
	defer func() { <-st.a.builds }()
	c, err := st.baseCredential(ctx, build)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	key, err := st.a.credential(ctx, st.d.Project, build.SSH, st.log)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	own, err := st.a.openEnv(ctx, st.d, st.log)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	secrets := maps.Clone(env)
	if secrets == nil {
		secrets = map[string]string{}
	}
	maps.Copy(secrets, own)
	if err := fault.Point("agent.build.before"); err != nil {
		return fsm.ImageRef{}, err
	}
	resolved := *st.d // the project file may have changed the build settings
	resolved.Spec.Build, build.Dockerfile = build, build.DockerfileInContext()
	b := engine.Build{Project: st.d.Project, Deployment: st.d.ID, Source: st.d.Source.Digest, Spec: build, Credential: c, Key: key.Secret, Secrets: secrets,
		Context: func(w io.Writer) error { return st.a.cfg.Apps.Sources.Context(ctx, archive, &resolved, w) }}
	if generated != nil {
		generated.Configure(ctx, &b)
	}
	state := st.a.cfg.Replica.State()
	if p := state.Project(st.d.Project); p != nil {
		b.ProjectIndex = p.CreateIndex
	}
	if state.IsForkPreview(st.d.Project) {
		b.Fork, b.BridgeInUse = true, len(state.SharedBridgeProjects()) > 0
	}
	if st.restricted() {
		b.Authorize = func(ctx context.Context, name string, img engine.Image) error {
			return st.authorizeImage(ctx, name, img, c)
		}
	}
	ref, err := st.a.cfg.Apps.Images.Build(ctx, b, st.log.progress)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	return ref, fault.Point("agent.build.after")
}

// baseCredential decrypts the registry credential for base images. The API checked access to the credential when this
// or an earlier deployment was submitted. Access may have changed since, so it is checked again.
func (st *step) baseCredential(ctx context.Context, build fsm.Build) (credential.Credential, error) {
	if err := st.a.cfg.Replica.State().CheckBuild(st.d.Project, build); err != nil {
		return credential.Credential{}, err
	}
	return st.a.credential(ctx, st.d.Project, build.Credential, st.log)
}

// acquireBuildSlot waits for a free build slot on this node.
func (st *step) acquireBuildSlot(ctx context.Context) error {
	select {
	case st.a.builds <- struct{}{}:
		return nil
	default:
	}
	st.log.line("info", fmt.Sprintf("waiting for a build slot (concurrent builds on this node: %d)", cap(st.a.builds)))
	select {
	case st.a.builds <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("failed to wait for a build slot: %w", ctx.Err())
	}
}
