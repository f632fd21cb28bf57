// Package docker implements engine.Engine for a Docker engine on the same machine. It assembles the engine from one
// subpackage per subject, and these are the only packages that use Docker. Each may import only those before it:
// daemon, toolbox, images, volumes, containers, networks, apps, exec.
//
// A static site runs in one container per project and node, with Kontiki's own binary serving the project's directory. An
// application runs in one container per deployment and node, from an image that is pulled, loaded or built here.
//
// Every operation inspects the engine and applies only the difference, so it can be interrupted at any point and run
// again. Kontiki recognizes its objects by their labels (cluster, node, project, role), never by name, and touches
// nothing else. Every engine call has a deadline. Only a "not found" response means that an object is absent; other
// errors and timeouts never do.
//
// The methods of engine.Engine are safe for concurrent use. Operations on the same server or application are serialized.
package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/apps"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/exec"
	"kontiki/internal/engine/docker/images"
	"kontiki/internal/engine/docker/networks"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/engine/docker/volumes"
)

var _ engine.Engine = (*Engine)(nil)

// Engine runs one node's site servers and applications, and manages its images and volumes.
type Engine struct {
	*daemon.Client
	*toolbox.Toolbox
	*images.Store
	*volumes.Manager
	*containers.Supervisor
	*networks.Bridge
	*apps.Runner
	*exec.Gateway
}

// Usable returns an error unless this program can run containers on the engine at host (see Config.Host). The engine
// must respond and run on this machine, and the program must be statically linked.
func Usable(ctx context.Context, host string) error {
	err := daemon.CheckLocal(ctx, host)
	if err == nil {
		_, err = toolbox.ReadBinary("/proc/self/exe")
	}
	return err
}

// Open connects to the engine, which must respond within ten seconds unless cfg.Lazy is set.
func Open(ctx context.Context, cfg engine.Config) (_ *Engine, err error) {
	if cfg.ClusterID == "" || cfg.NodeID == "" || cfg.DataDir == "" && !cfg.Leave {
		return nil, errs.New(errs.Invalid, "opening the Docker engine requires a cluster ID, a node ID and a data directory")
	}
	if cfg.DataDir, err = filepath.Abs(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("failed to find the data directory: %w", err)
	}
	cli, err := daemon.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	var binary toolbox.Binary
	if !cfg.Leave {
		if binary, err = toolbox.ReadBinary(cmp.Or(cfg.Binary, "/proc/self/exe")); err != nil {
			return nil, errors.Join(err, cli.API.Close())
		}
	}
	tb := toolbox.New(cli, binary)
	e := &Engine{Client: cli, Toolbox: tb, Store: images.New(cli, tb), Manager: volumes.New(cli, tb)}
	e.Supervisor = containers.New(cli, tb, e.Manager)
	e.Bridge = networks.New(cli, tb, e.Supervisor)
	e.Runner = apps.New(cli, e.Store, e.Manager, e.Supervisor, e.Bridge)
	e.Gateway = exec.New(cli, tb, e.Store, e.Manager, e.Supervisor, e.Runner)
	return e, nil
}

// Close closes the connections to the engine. Containers keep running.
func (e *Engine) Close() error {
	e.Builder.Close()
	if err := e.API.Close(); err != nil {
		return fmt.Errorf("failed to close the Docker client: %w", err)
	}
	return nil
}
