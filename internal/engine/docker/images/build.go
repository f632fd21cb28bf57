package images

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	dockernet "github.com/docker/docker/api/types/network"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/buildkit"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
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
func (st *Store) Build(ctx context.Context, b engine.Build, progress engine.ProgressFunc) (fsm.ImageRef, error) {
	p := daemon.Part{Role: roleBuild, Project: b.Project}
	unlock, err := st.Lock(ctx, p)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	defer unlock()
	labels, err := st.resultLabels(b)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	ref, there, err := st.built(ctx, b, labels)
	if err != nil || there {
		return ref, err
	}
	if err := st.CheckForkBuild(ctx, b); err != nil {
		return fsm.ImageRef{}, err
	}
	err = st.Builder.Build(ctx, buildkit.Request{Build: b, Tag: st.AppTag(b.Project, b.Deployment), Labels: labels, IdleTimeout: st.Limits.Idle}, progress)
	if ref, there, lookErr := st.built(ctx, b, labels); lookErr == nil && there { // the build may have succeeded even if its response was lost
		st.Flush(ctx)
		return ref, st.removeStages(ctx, b.Project)
	}
	if err == nil {
		err = errs.New(errs.DockerError, "the image of project %q is missing, although Docker reported a successful build", b.Project)
	}
	return fsm.ImageRef{}, err
}

// BuildMark returns the value of labelBuild.
func (st *Store) BuildMark(project string) string {
	return st.Config.ClusterID + "/" + st.Config.NodeID + "/" + project
}

// resultLabels returns the labels that record what an image was built from.
func (st *Store) resultLabels(b engine.Build) (map[string]string, error) {
	text, err := json.Marshal([]any{buildkit.DockerfilePath(b.Spec), b.Spec.Target, b.Spec.Args})
	if err != nil {
		return nil, fmt.Errorf("failed to encode the build's parameters: %w", err)
	}
	sum := sha256.Sum256(text)
	return map[string]string{daemon.LabelCluster: st.Config.ClusterID, daemon.LabelProject: b.Project, labelBuild: st.BuildMark(b.Project), daemon.LabelDeployment: b.Deployment, labelSource: b.Source, labelParams: hex.EncodeToString(sum[:16])}, nil
}

// built returns the image of an earlier build with the same inputs, if there is one.
func (st *Store) built(ctx context.Context, b engine.Build, labels map[string]string) (ref fsm.ImageRef, there bool, err error) {
	img, err := st.InspectImage(ctx, st.AppTag(b.Project, b.Deployment))
	if err != nil {
		return ref, false, daemon.IgnoreNotFound(err)
	}
	for k, v := range labels { // the tag already identifies the cluster and project
		if img.Config == nil || img.Config.Labels[k] != v {
			return ref, false, nil
		}
	}
	ref, err = refTo(img, "")
	return ref, err == nil, err
}

// CopiesLayers reports whether the engine uses the containerd image store. In that store, an image has its own copy of
// its layers, so the image remains usable without the build cache, and even entries that BuildKit calls shared use
// extra space.
func (st *Store) CopiesLayers(ctx context.Context) (bool, error) {
	info, err := st.API.Info(ctx)
	return slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}), err
}

const optionICC = "com.docker.network.bridge.enable_icc" // whether the containers on a bridge can connect to each other

// CheckForkBuild refuses the build of a fork if its steps could connect to another project's containers and so bypass their
// access rules. The engine's BuildKit cannot run steps on a network of our choice, so they use the default bridge.
func (st *Store) CheckForkBuild(ctx context.Context, b engine.Build) error {
	if !b.Fork {
		return nil
	}
	reachable := false
	err := st.Call(ctx, "check the default bridge network", func(ctx context.Context) error {
		if !b.BridgeInUse { // static site servers and containers that are being drained may still be there
			running, err := st.API.ContainerList(ctx, container.ListOptions{Filters: daemon.Labelled(map[string]string{daemon.LabelCluster: st.Config.ClusterID})})
			if err != nil || !slices.ContainsFunc(running, func(c container.Summary) bool {
				return c.Labels[daemon.LabelProject] != b.Project && c.NetworkSettings != nil && c.NetworkSettings.Networks[dockernet.NetworkBridge] != nil
			}) {
				return err
			}
		}
		bridge, err := st.API.NetworkInspect(ctx, dockernet.NetworkBridge, dockernet.InspectOptions{})
		reachable = bridge.Options[optionICC] != "false"
		return err
	})
	if err != nil || !reachable {
		return err
	}
	// The error names no project, because the reader may not be allowed to view it.
	return errs.New(errs.Policy, "cannot build a pull request from a fork: its build steps could connect to projects on the shared Docker bridge").
		WithHint(`set network.private to true in the kontiki.yaml of each of those projects and redeploy them (for static sites, set the node's engine to auto), or set "icc": false in /etc/docker/daemon.json on node %s and restart Docker; `+
			"then run kontiki pr redeploy", st.Config.NodeID)
}

// EnforceBuildLimits is the program of a build limiter container; see buildkit.EnforceLimits.
func EnforceBuildLimits(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	return buildkit.EnforceLimits(ctx, toolbox.HostCgroups, args, in, out)
}

// startLimiter runs `kontiki build-limits` in a container, for a node that lacks the permission to write to cgroups
// itself. It returns once the limits are enforced. The container runs until ctx is done or this process exits. The
// returned wait function blocks until the container is removed, and is valid even if startLimiter returns an error.
func (st *Store) startLimiter(ctx context.Context, args []string) (wait func(), err error) {
	// The container identifies the processes of build steps, which the default profiles hide in /proc, and writes to their cgroups.
	limiter := toolbox.Helper{Purpose: "limit a build's memory and CPU", Args: append([]string{"build-limits"}, args...), Env: []string{toolbox.SoftMemory},
		Host: container.HostConfig{Mounts: []mount.Mount{toolbox.CgroupsMount}, PidMode: "host", UsernsMode: "host", CapAdd: []string{"DAC_OVERRIDE", "KILL", "SYS_PTRACE"},
			SecurityOpt: []string{"apparmor=unconfined", "label=disable"}, Resources: container.Resources{Memory: toolbox.MemoryLimit}}}
	stdin, hold := io.Pipe()
	stdout, out := io.Pipe()
	context.AfterFunc(ctx, func() { _ = hold.Close() })
	done := make(chan struct{})
	go func() {
		defer close(done)
		out.CloseWithError(st.toolbox.RunHelper(ctx, limiter, stdin, out))
	}()
	timeout := time.AfterFunc(st.Limits.Image, func() { stdout.CloseWithError(context.DeadlineExceeded) })
	defer timeout.Stop()
	defer stdout.Close()
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if reason := strings.TrimSpace(line); reason != "" {
		err = errors.New(reason)
	}
	return func() { <-done }, err
}
