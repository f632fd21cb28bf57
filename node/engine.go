package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/agent/sites"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/cgroup"
	"kontiki/internal/base/loop"
	"kontiki/internal/build"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/images"
	"kontiki/internal/engine/docker/volumes"
	"kontiki/internal/ingress/local"
	"kontiki/internal/ingress/proxy"
	"kontiki/internal/network"
	"kontiki/internal/volume/hostpath"
	volumetransfer "kontiki/internal/volume/transfer"
	"kontiki/internal/volume/trash"
)

// openContainerEngine opens the engine at cfg.Host. To support another kind of engine, add a package like docker and
// select it here by address.
func openContainerEngine(ctx context.Context, cfg engine.Config) (engine.Engine, error) {
	e, err := docker.Open(ctx, cfg)
	if err != nil {
		return nil, err // avoid a non-nil interface that holds a nil pointer
	}
	return e, nil
}

// engineHost resolves host to the address of the engine that would be opened.
func engineHost(host string) (string, error) { return daemon.HostOf(host) }

// EngineUsable returns an error if a node could not run containers on the engine at host ("" for the default).
func EngineUsable(ctx context.Context, host string) error { return docker.Usable(ctx, host) }

// volumeData implements httpapi.Deps.VolumeData.
type volumeData struct{ *volumetransfer.Staging }

func (volumeData) Manual(cluster, node string, p *fsm.Project, r fsm.VolumeRecord) (name, create string) {
	return volumes.ManualVolume(cluster, node, p, r)
}

func (volumeData) StaleName(cluster, project string, v fsm.StaleVolume) string {
	return volumes.StaleVolumeName(cluster, project, v)
}

// EnforceBuildLimits runs the helper process that applies resource limits to build steps for a node that does not run as
// root; see images.EnforceBuildLimits.
func EnforceBuildLimits(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	return images.EnforceBuildLimits(ctx, args, in, out)
}

// Pause is a request to HoldPaused.
type Pause = volumes.Pause

// HoldPaused is the watchdog process that keeps containers paused while their volumes are copied; see volumes.HoldPaused.
func HoldPaused(ctx context.Context, p Pause, in io.Reader, out io.Writer) error {
	return volumes.HoldPaused(ctx, p, in, out)
}

// SetFrozen freezes or thaws a container's cgroup; see volumes.SetFrozen.
func SetFrozen(root, id string, frozen bool) error { return volumes.SetFrozen(root, id, frozen) }

// openEngine selects the engine that serves sites; a Docker engine also runs applications. A node that has used Docker keeps
// using Docker even while the engine is unreachable, because Docker may start later than the node after a reboot, and
// nothing else can serve the node's containers.
func (n *Node) openEngine(ctx context.Context) (engine.SiteServers, error) {
	n.engine = EngineEmbedded
	if n.cfg.Engine != EngineEmbedded {
		e, err := n.openContainers(ctx)
		switch {
		case err == nil:
			n.engine, n.containers = EngineDocker, e
		case n.cfg.Engine == EngineDocker || n.identity.Docker:
			return nil, err
		default:
			n.cfg.Logger.Warn("without a Docker engine the node serves only static sites; restart the node once Docker is available",
				"error", err)
		}
	}
	if err := errors.Join(n.noteEngine(n.identity.Docker), n.rememberEngine()); err != nil {
		return nil, err
	}
	if !n.usesSiteContainers() {
		return sites.Embedded{}, nil
	}
	return n.containers, nil
}

// usesSiteContainers reports whether static sites are served by containers instead of this process.
func (n *Node) usesSiteContainers() bool { return n.cfg.Engine == EngineDocker && !n.cfg.EmbeddedSites }

// rememberEngine records whether the node uses Docker, for the next start.
func (n *Node) rememberEngine() error {
	n.identity.Docker = n.engine == EngineDocker
	return n.updateIdentity(func(id *Identity) { id.Docker = n.identity.Docker })
}

func (n *Node) openContainers(ctx context.Context) (engine.Engine, error) {
	e, err := openContainerEngine(ctx, engine.Config{Host: n.cfg.DockerHost, ClusterID: n.identity.ClusterID, NodeID: n.ID(),
		DataDir: n.cfg.DataDir, Logger: n.cfg.Logger, SaveOutput: n.logs.KeepOutput, Lazy: n.identity.Docker, Attach: n.attachToNetwork, OpenBlob: n.blobs.Open, Leases: leaseGate{n},
		PausedSince: n.snapshots.PausedSince, OnDiskFull: n.copyStopped, CheckStorage: n.checkDockerStorage, DiskSpace: n.dockerSpace, BuildMemory: n.buildMemory,
		Trash:    trash.Containers{Node: n.ID(), Replica: n.fsm, Propose: n.proposeCommand, Losses: &n.losses},
		OnRemove: func(id string) { n.databases.Removing(id) },
		AttachOneOff: func(ctx context.Context, deployment, id string) (network.Attachment, error) {
			return n.network.AttachOneOff(ctx, deployment, id)
		},
		CheckVolumes: func(deployment string) error {
			s := n.fsm.State()
			if d := s.Deployment(deployment); d != nil {
				return s.CheckVolumePlacement(d, n.ID())
			}
			return nil
		},
		VolumeRecorded: func(project, name string) bool { return n.fsm.State().Project(project).HasVolumeRecord(name, n.ID()) },
		VolumeGeneration: func(project, name string) uint64 {
			return n.fsm.State().Project(project).VolumeGeneration(name, n.ID())
		},
		Drain: func(ctx context.Context, deployment string, limit time.Duration) (bool, error) {
			return n.proxy.Drain(ctx, deployment, limit)
		},
		PublicURL: func(d *fsm.Deployment) string {
			s := n.fsm.State()
			owner := cmp.Or(s.Owner(d), d)
			return build.PublicURL(s, owner, owner.Spec)
		},
		Probe: func(ctx context.Context, d *fsm.Deployment, addr string) error {
			return n.traffic.ProbeAt(ctx, d, addr)
		}})
	if err != nil {
		return nil, fmt.Errorf("failed to open the Docker engine: %w", err)
	}
	n.databases = agent.NewDatabaseScanner(e.DatabaseFiles, func(project, what string) { n.hints.Notify(project, what) }, n.cfg.Logger)
	n.databases.Lost = n.losses.Lost
	n.proxy = proxy.New(e, n.cfg.Logger)
	n.proxy.Failures = proxy.NewFailures(n.fsm.State, func(project, what string) { n.hints.Notify(project, what) })
	n.onClose(n.proxy.Close)
	n.onClose(func() { n.warn("close the Docker engine", e.Close()) })
	return e, errors.Join(n.openNetwork(e), n.openLeases(e))
}

func (n *Node) mounts() hostpath.Guard { return hostpath.NewGuard(n.ID(), n.cfg.path(mountsDir)) }

func (n *Node) coveredHostPath(ctx context.Context, d *fsm.Deployment) string {
	return n.mounts().Covered(d, func() (int, time.Time) {
		p, _ := n.containers.InspectProcess(ctx, d) // after an error it has no PID, and the next pass checks again
		return p.PID, p.Started
	})
}

// agentApps returns the agent's dependencies for containers and for git and image sources.
func (n *Node) agentApps() agent.Apps {
	none := engine.None{Hint: n.cfg.EngineHint}
	sources := build.NewSources(n.cfg.path(clonesDir), n.fsm.State)
	sources.Logger = n.cfg.Logger
	apps := agent.Apps{Sources: sources,
		Images: none, Containers: none, Output: none, Secrets: n.secrets, Peers: n.images,
		BuildDifference: build.BuildDifference, Mask: maskSecrets, Builds: n.cfg.Builds}
	if n.containers != nil {
		apps.Images, apps.Containers, apps.Output, apps.PutBack = n.containers, n.containers, n.containers, n.volumes.Restore
		apps.FindVolumes, apps.Traffic, apps.Jobs = n.containers.FindVolumes, n.proxy, n.containers
		apps.PausedSince, apps.InspectProcess = n.snapshots.PausedSince, n.containers.InspectProcess
		apps.Importing = func(workload string) bool { return n.exec.Importing(workload) }
		apps.ArchiveWAL = func(ctx context.Context, w *fsm.Deployment) { n.archive.BeforeStop(ctx, w) }
		apps.Postgres, apps.SealSecret, apps.ReadyMembers = n.containers, n.secrets.SealSecret, n.readyMembers
		apps.CheckHostPaths, apps.CoveredHostPath = n.mounts().Check, n.coveredHostPath
		apps.Snapshot, apps.BeforeStop, apps.LostMemory = n.snapshots.BeforeDeployment, n.snapshots.BeforeStop, n.losses.LostMemory
		apps.IgnoredKeys = n.snapshots.IgnoredKeys
		apps.HasProcesses = cgroup.HasProcesses
	}
	return apps
}

// localServer returns the server for the deployments on this node.
func (n *Node) localServer() *local.Server {
	cfg := local.Config{States: n.fsm, Files: n.local.Server(), AgentStarted: n.readiness.IsCaughtUp, EmbeddedSites: !n.usesSiteContainers()}
	if n.proxy != nil {
		cfg.Containers = n.proxy
	}
	return local.New(cfg)
}

// sweepPulls cleans up after image pulls that a killed process left unfinished. It must run before the agent starts.
func (n *Node) sweepPulls(ctx context.Context) {
	if n.containers == nil {
		return
	}
	if err := n.containers.SweepPulls(ctx, n.agent.NeedsImage); err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("failed to clean up pulled images", "error", err)
	}
}

// sweepInterval is the time between two searches for abandoned containers.
const sweepInterval = 5 * time.Minute

// sweepContainers runs a sweep at once and then periodically. It retries sooner after a failure, because the engine may start
// after the node.
func (n *Node) sweepContainers(ctx context.Context, what string, sweep func(context.Context) error) {
	failures := 0
	for next := range loop.Every(ctx, sweepInterval) {
		err := sweep(ctx)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		if failures++; failures == 1 {
			n.cfg.Logger.Warn("failed to clean up abandoned containers; retrying", "kind", what, "error", err)
		}
		next.Interval = backoff.Exponential(time.Second, failures, time.Minute)
	}
}

// pruneEngine removes unused site containers and the leftovers of interrupted builds and pulls, until ctx is cancelled.
func (n *Node) pruneEngine(ctx context.Context) {
	if n.containers == nil {
		return
	}
	var wg sync.WaitGroup
	if !n.usesSiteContainers() {
		wg.Go(func() { sites.RemoveContainers(ctx, n.containers, n.cfg.Logger) })
	}
	n.containers.CollectGarbage(ctx, n.agent.NeedsImage)
	wg.Wait()
}

// buildMemory implements engine.Config.BuildMemory.
func (n *Node) buildMemory() int64 {
	return cmp.Or(n.fsm.State().Settings().BuildMemory, max(engine.MinBuildMemory, machineMemory()/2))
}

// machineMemory returns the machine's memory in bytes, or 0 if it is unknown.
func machineMemory() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // it then stays zero
	return int64(info.Totalram) * int64(info.Unit)
}
