package docker

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/buildkit"
)

// Labels of a built image, in addition to cluster, project and deployment.
const (
	labelSource = "kontiki.source" // digest of the tree's archive
	labelParams = "kontiki.params" // digest of the other build parameters
	// labelBuild has the value cluster/node/project, which is the same for all builds of a project on a node. Kontiki
	// versions that did not use BuildKit also set it on each intermediate image.
	labelBuild = "kontiki.build"

	roleBuild = "build" // role of the lock that serializes a project's builds
)

// Build builds the image with the engine's BuildKit, unless it is already built, and reports output and progress to
// progress. A failed build is errs.BuildFailed, and an unavailable base image is errs.ImageMissing. Canceling ctx stops the
// build, which leaves only cache entries behind.
func (e *Engine) Build(ctx context.Context, b engine.Build, progress engine.ProgressFunc) (fsm.ImageRef, error) {
	p := part{role: roleBuild, project: b.Project}
	unlock, err := e.lock(ctx, p)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	defer unlock()
	labels, err := e.resultLabels(b)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	ref, there, err := e.built(ctx, b, labels)
	if err != nil || there {
		return ref, err
	}
	if err := e.checkForkBuild(ctx, b); err != nil {
		return fsm.ImageRef{}, err
	}
	err = e.builder.Build(ctx, buildkit.Request{Build: b, Tag: e.appTag(b.Project, b.Deployment), Labels: labels, IdleTimeout: e.limits.idle}, progress)
	if ref, there, lookErr := e.built(ctx, b, labels); lookErr == nil && there { // the build may have succeeded even if its response was lost
		return ref, e.removeStages(ctx, b.Project)
	}
	if err == nil {
		err = errs.New(errs.DockerError, "the image of project %q is missing, although Docker reported a successful build", b.Project)
	}
	return fsm.ImageRef{}, err
}

// buildMark returns the value of labelBuild.
func (e *Engine) buildMark(project string) string {
	return e.cfg.ClusterID + "/" + e.cfg.NodeID + "/" + project
}

// resultLabels returns the labels that record what an image was built from.
func (e *Engine) resultLabels(b engine.Build) (map[string]string, error) {
	text, err := json.Marshal([]any{buildkit.DockerfilePath(b.Spec), b.Spec.Target, b.Spec.Args})
	if err != nil {
		return nil, fmt.Errorf("failed to encode the build's parameters: %w", err)
	}
	sum := sha256.Sum256(text)
	return map[string]string{labelCluster: e.cfg.ClusterID, labelProject: b.Project, labelBuild: e.buildMark(b.Project), labelDeployment: b.Deployment, labelSource: b.Source, labelParams: hex.EncodeToString(sum[:16])}, nil
}

// built returns the image of an earlier build with the same inputs, if there is one.
func (e *Engine) built(ctx context.Context, b engine.Build, labels map[string]string) (ref fsm.ImageRef, there bool, err error) {
	img, err := e.inspectImage(ctx, e.appTag(b.Project, b.Deployment))
	if err != nil {
		return ref, false, ignoreNotFound(err)
	}
	for k, v := range labels { // the tag already identifies the cluster and project
		if img.Config == nil || img.Config.Labels[k] != v {
			return ref, false, nil
		}
	}
	ref, err = refTo(img, "")
	return ref, err == nil, err
}

// copiesLayers reports whether the engine uses the containerd image store. In that store, an image has its own copy of
// its layers, so the image remains usable without the build cache, and even entries that BuildKit calls shared use
// extra space.
func (e *Engine) copiesLayers(ctx context.Context) (bool, error) {
	info, err := e.api.Info(ctx)
	return slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}), err
}

// newBuilder returns a builder that uses this engine's BuildKit.
func (e *Engine) newBuilder() *buildkit.Builder {
	return buildkit.New(buildkit.Config{
		DataDir: e.cfg.DataDir, Owner: e.cfg.ClusterID + "/" + e.cfg.NodeID, HostPrefix: "build-" + e.clusterMark(),
		MemoryLimit: e.cfg.BuildMemory, CacheLimit: e.cfg.BuildCache, Logger: e.cfg.Logger,
		Dial: e.upgrade, WrapError: engineFailed, BaseImage: e.baseImage, CopiesLayers: e.copiesLayers, StartLimiter: e.startLimiter,
		Call: func(ctx context.Context, action string, f func(context.Context) error) error {
			return callWithin(ctx, e.limits.image, action, f)
		},
	})
}
