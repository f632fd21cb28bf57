package docker

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// Labels of a built image, in addition to cluster, project and deployment.
const (
	labelSource = "kontiki.source" // digest of the tree's archive
	labelParams = "kontiki.params" // digest of the other build parameters
	// labelBuild is cluster/node/project, the same for all builds of a project on a node. Versions before BuildKit also
	// set it on each intermediate image.
	labelBuild = "kontiki.build"

	roleBuild = "build" // role of the lock entry that serializes a project's builds
)

// Build builds the image with the engine's BuildKit, unless it is already built, and reports output and progress to
// progress. A failed build is errs.BuildFailed, and an unavailable base image is errs.ImageMissing. Canceling ctx stops the
// build, which leaves only cache entries behind.
func (e *Engine) Build(ctx context.Context, b engine.Build, progress engine.ProgressFunc) (fsm.ImageRef, error) {
	p := part{role: roleBuild, project: b.Project}
	t, err := e.hold(ctx, p)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	defer t.release()
	defer e.drop(p, t)
	labels, err := e.resultLabels(b)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	ref, there, err := e.built(ctx, b, labels)
	if err != nil || there {
		return ref, err
	}
	err = e.build(ctx, b, labels, progress)
	if ref, there, lookErr := e.built(ctx, b, labels); lookErr == nil && there { // also if only the response was lost
		return ref, e.removeStages(ctx, b.Project)
	}
	if err == nil {
		err = errs.New(errs.DockerError, "the Docker engine reported the image of project %q as built, but does not have it", b.Project)
	}
	return fsm.ImageRef{}, err
}

func dockerfilePath(s fsm.Build) string {
	if s.Dockerfile == "" {
		return "Dockerfile"
	}
	return strings.TrimPrefix(path.Clean("/"+s.Dockerfile), "/")
}

// buildMark returns the value of labelBuild.
func (e *Engine) buildMark(project string) string {
	return e.cfg.ClusterID + "/" + e.cfg.NodeID + "/" + project
}

// labelLine returns the LABEL instruction that sets the labels. None of the values needs quoting.
func labelLine(labels map[string]string) string {
	line := "LABEL"
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		line += " " + k + "=" + labels[k]
	}
	return line
}

// resultLabels returns the labels that record what an image was built from.
func (e *Engine) resultLabels(b engine.Build) (map[string]string, error) {
	text, err := json.Marshal([]any{dockerfilePath(b.Spec), b.Spec.Target, b.Spec.Args})
	if err != nil {
		return nil, fmt.Errorf("encode the build's parameters: %w", err)
	}
	sum := sha256.Sum256(text)
	return map[string]string{labelCluster: e.cfg.ClusterID, labelProject: b.Project, labelBuild: e.buildMark(b.Project), labelDeployment: b.Deployment, labelSource: b.Source, labelParams: hex.EncodeToString(sum[:16])}, nil
}

// built returns the image of an earlier build with the same inputs, if there is one.
func (e *Engine) built(ctx context.Context, b engine.Build, labels map[string]string) (ref fsm.ImageRef, there bool, err error) {
	img, err := e.inspectImage(ctx, e.appTag(b.Project, b.Deployment))
	if cerrdefs.IsNotFound(err) {
		return ref, false, nil
	}
	if err != nil {
		return ref, false, err
	}
	for k, v := range labels { // the tag already identifies the cluster and project
		if img.Config == nil || img.Config.Labels[k] != v {
			return ref, false, nil
		}
	}
	ref, err = refTo(img, "")
	return ref, err == nil, err
}

// build runs the build.
func (e *Engine) build(ctx context.Context, b engine.Build, labels map[string]string, progress func(line string, percent int)) error {
	if err := fault.Point("docker.build.before"); err != nil {
		return err
	}
	tree, err := readTree(e.cfg.DataDir, b.Context)
	if err != nil {
		return err
	}
	defer tree.Close()
	if file := dockerfilePath(b.Spec); !tree.has(file) && !tree.has(path.Join(path.Dir(file), strings.ToLower(path.Base(file)))) {
		return errs.New(errs.BuildFailed, "the source has no file %s", file).WithField("build.dockerfile").
			WithHint("set build.dockerfile to the Dockerfile's path, relative to the source root")
	}
	steps, err := e.beginSteps(b.Project)
	if err != nil {
		return err
	}
	output := &buildOutput{progress: progress, began: steps.add, steps: map[string]*buildStep{}, lines: map[string]string{}, commands: map[string]string{}}
	err = e.solve(ctx, b, labels, tree, output)
	listed := e.endSteps(steps)
	e.cache.later(func(ctx context.Context) {
		if err := errors.Join(listed, e.noteCache(ctx)); err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("cannot clean up the build cache", "project", b.Project, "deployment", b.Deployment, "error", err)
		}
	})
	if err != nil {
		return buildFailed(ctx, b, output, err)
	}
	return fault.Point("docker.build.after")
}
