package docker

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
	dockernet "github.com/docker/docker/api/types/network"

	"kontiki/errs"
	"kontiki/internal/engine"
)

const optionICC = "com.docker.network.bridge.enable_icc" // whether the containers on a bridge can connect to each other

// checkForkBuild refuses the build of a fork if its steps could connect to another project's containers and so bypass their
// access rules. The engine's BuildKit cannot run steps on a network of our choice, so they use the default bridge.
func (e *Engine) checkForkBuild(ctx context.Context, b engine.Build) error {
	if !b.Fork {
		return nil
	}
	reachable := false
	err := e.call(ctx, "check the default bridge network", func(ctx context.Context) error {
		if !b.BridgeInUse { // static site servers and containers that are being drained may still be there
			running, err := e.api.ContainerList(ctx, container.ListOptions{Filters: labelled(map[string]string{labelCluster: e.cfg.ClusterID})})
			if err != nil || !slices.ContainsFunc(running, func(c container.Summary) bool {
				return c.Labels[labelProject] != b.Project && c.NetworkSettings != nil && c.NetworkSettings.Networks[dockernet.NetworkBridge] != nil
			}) {
				return err
			}
		}
		bridge, err := e.api.NetworkInspect(ctx, dockernet.NetworkBridge, dockernet.InspectOptions{})
		reachable = bridge.Options[optionICC] != "false"
		return err
	})
	if err != nil || !reachable {
		return err
	}
	// The error names no project, because the reader may not be allowed to view it.
	return errs.New(errs.Policy, "cannot build a pull request from a fork: its build steps could connect to projects on the shared Docker bridge").
		WithHint(`set network.private to true in the kontiki.yaml of each of those projects and redeploy them (for static sites, set the node's engine to auto), or set "icc": false in /etc/docker/daemon.json on node %s and restart Docker; `+
			"then run kontiki pr redeploy", e.cfg.NodeID)
}
