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
	"kontiki/internal/agent"
	"kontiki/internal/base/fault"
)

// The labels of the image that a build makes, besides those of cluster, project and deployment.
const (
	labelSource = "kontiki.source" // digest of the tree's archive
	labelParams = "kontiki.params" // digest of everything else the image was built from
	// labelBuild is the same for all builds of a project on a node: cluster/node/project. Versions before BuildKit gave it to each
	// step as well.
	labelBuild = "kontiki.build"

	roleBuild = "build" // of the entry that keeps builds of one project apart
)

// Build builds the image with the engine's BuildKit, or finds it built, and takes lines of output and the share of the steps that
// are done, in per cent or -1, to say. What does not build is errs.BuildFailed; a base image that is not to be had
// errs.ImageMissing. With the context the engine's work ends; it leaves nothing but what the next build may find done.
func (e *Engine) Build(ctx context.Context, b agent.Build, say agent.Say) (fsm.ImageRef, error) {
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
	err = e.build(ctx, b, labels, say)
	if ref, there, lookErr := e.built(ctx, b, labels); lookErr == nil && there { // also when only the answer was lost
		return ref, e.removeStages(ctx, b.Project)
	}
	if err == nil {
		err = errs.New(errs.DockerError, "the engine reported the image of project %q as built, but does not have it", b.Project)
	}
	return fsm.ImageRef{}, err
}

func dockerfilePath(s fsm.Build) string {
	if s.Dockerfile == "" {
		return "Dockerfile"
	}
	return strings.TrimPrefix(path.Clean("/"+s.Dockerfile), "/")
}

// buildMark is the value of labelBuild.
func (e *Engine) buildMark(project string) string {
	return e.cfg.ClusterID + "/" + e.cfg.NodeID + "/" + project
}

// labelLine is the instruction that sets the labels. None of the values needs quotes.
func labelLine(labels map[string]string) string {
	line := "LABEL"
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		line += " " + k + "=" + labels[k]
	}
	return line
}

// resultLabels tell what an image was built from.
func (e *Engine) resultLabels(b agent.Build) (map[string]string, error) {
	text, err := json.Marshal([]any{dockerfilePath(b.Spec), b.Spec.Target, b.Spec.Args})
	if err != nil {
		return nil, fmt.Errorf("encode the build's parameters: %w", err)
	}
	sum := sha256.Sum256(text)
	return map[string]string{labelCluster: e.cfg.ClusterID, labelProject: b.Project, labelBuild: e.buildMark(b.Project), labelDeployment: b.Deployment, labelSource: b.Source, labelParams: hex.EncodeToString(sum[:16])}, nil
}

// built gives the image that was built from this before.
func (e *Engine) built(ctx context.Context, b agent.Build, labels map[string]string) (ref fsm.ImageRef, there bool, err error) {
	img, err := e.inspectImage(ctx, e.appTag(b.Project, b.Deployment))
	if cerrdefs.IsNotFound(err) {
		return ref, false, nil
	}
	if err != nil {
		return ref, false, err
	}
	for k, v := range labels { // the name tells cluster and project
		if img.Config == nil || img.Config.Labels[k] != v {
			return ref, false, nil
		}
	}
	ref, err = refTo(img, "")
	return ref, err == nil, err
}

// build has the engine build.
func (e *Engine) build(ctx context.Context, b agent.Build, labels map[string]string, say func(line string, percent int)) error {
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
			WithHint("set build.dockerfile to the path of the Dockerfile from the top of the source")
	}
	steps, err := e.beginSteps(b.Project)
	if err != nil {
		return err
	}
	output := &buildOutput{say: say, began: steps.add, steps: map[string]*buildStep{}, lines: map[string]string{}, commands: map[string]string{}}
	err = e.solve(ctx, b, labels, tree, output)
	listed := e.endSteps(steps)
	e.cache.later(func(ctx context.Context) {
		if err := errors.Join(listed, e.noteCache(ctx)); err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("the build cache cannot be cleaned up", "project", b.Project, "deployment", b.Deployment, "error", err)
		}
	})
	if err != nil {
		return buildFailed(ctx, b, output, err)
	}
	return fault.Point("docker.build.after")
}
