package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/build"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker"
	"kontiki/internal/ingress"
	"kontiki/internal/static"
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
func engineHost(host string) (string, error) { return docker.HostOf(host) }

// EngineUsable returns an error if a node could not run containers on the engine at host ("" for the default).
func EngineUsable(ctx context.Context, host string) error { return docker.Usable(ctx, host) }

// manualVolume returns the engine's name for a missing volume on a node, and the command that creates it there.
var manualVolume = docker.ManualVolume

// VolumeCommands returns the commands that inspect and remove a volume on the engine at host.
func VolumeCommands(host, id string) (inspect, remove string) { return docker.VolumeCommands(host, id) }

// HoldPaused is the watchdog process that keeps containers paused while their volumes are copied; see docker.HoldPaused.
func HoldPaused(ctx context.Context, ids []string, lease time.Duration, in io.Reader, out io.Writer) error {
	return docker.HoldPaused(ctx, ids, lease, in, out)
}

// served is an engine the ingress can serve sites from.
type served interface {
	engine.SiteServers
	ingress.Local
}

// openEngine selects the engine that serves sites; a Docker engine also runs applications. A node that has used Docker
// keeps it even while it is unreachable, because Docker may start later than the node after a reboot, and nothing else
// can serve its containers.
func (n *Node) openEngine(ctx context.Context, local *static.Sites) (served, error) {
	n.engine = EngineEmbedded
	if n.cfg.Engine != EngineEmbedded {
		e, err := n.openContainers(ctx)
		switch {
		case err == nil:
			n.engine, n.containers = EngineDocker, e
		case n.cfg.Engine == EngineDocker || n.identity.Docker:
			return nil, err
		default:
			n.cfg.Logger.Warn("without a Docker engine the node serves only static sites; restart it when there is one",
				"error", err)
		}
	}
	if err := errors.Join(n.noteEngine(n.identity.Docker), n.rememberEngine()); err != nil {
		return nil, err
	}
	if n.containers == nil {
		return embedded{local.Server()}, nil
	}
	return n.containers, nil
}

// rememberEngine records whether the node uses Docker, for the next start.
func (n *Node) rememberEngine() error {
	n.identity.Docker = n.engine == EngineDocker
	return n.remember(func(id *Identity) { id.Docker = n.identity.Docker })
}

func (n *Node) openContainers(ctx context.Context) (engine.Engine, error) {
	e, err := openContainerEngine(ctx, engine.Config{Host: n.cfg.DockerHost, ClusterID: n.identity.ClusterID, NodeID: n.ID(),
		DataDir: n.cfg.DataDir, Logger: n.cfg.Logger, SaveOutput: n.logs.KeepOutput, Lazy: n.identity.Docker,
		Probe: func(ctx context.Context, d *fsm.Deployment, addr string) error {
			return n.traffic.ProbeAt(ctx, d, addr)
		}})
	if err != nil {
		return nil, fmt.Errorf("open the Docker engine: %w", err)
	}
	e = n.multiplex(e)
	n.onClose(func() { n.warn("close the Docker engine", e.Close()) })
	return e, nil
}

// agentApps returns the agent's dependencies for containers and for git and image sources.
func (n *Node) agentApps() agent.Apps {
	none := engine.None{Hint: n.cfg.EngineHint}
	apps := agent.Apps{Sources: build.NewSources(n.cfg.path(clonesDir), n.fsm.State),
		Images: none, Containers: none, Output: none, Secrets: n.secrets, Peers: n.images,
		Mask: maskSecrets, Builds: n.cfg.Builds}
	if n.containers != nil {
		apps.Images, apps.Containers, apps.Output, apps.PutBack = n.containers, n.containers, n.containers, n.volumes.Restore
		apps.FindVolumes = n.containers.FindVolumes
	}
	return apps
}

// releases serves local deployments: applications from their containers, and sites from the site server.
type releases struct {
	sites ingress.Local
	apps  engine.Engine // nil if the node has no Docker engine
	state func() *fsm.State
	early func() ingress.Local // fallback for sites whose servers are not running; returns nil once the agent manages them
	rules *siteRules           // nil ignores _redirects and _headers
	plain *plainSites          // nil disables the cache
}

// plainSites caches which deployments are static sites without rules, because looking that up in the state takes longer
// than finding the file. The cache is valid until the next log entry is applied.
type plainSites struct {
	changed func() <-chan struct{} // see fsm.FSM.Changed

	mu    sync.RWMutex
	as    <-chan struct{}
	known map[string]bool // by deployment; bounded, because it holds only deployments in the state
}

// has reports whether the deployment is cached as a plain site, and returns the cache generation to pass to remember.
func (p *plainSites) has(deployment string) (known bool, as <-chan struct{}) {
	if p == nil {
		return false, nil
	}
	as = p.changed()
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.as == as && p.known[deployment], as
}

func (p *plainSites) remember(d *fsm.Deployment, as <-chan struct{}) {
	if p == nil || d == nil || d.Artifact == nil || d.Artifact.Rules || d.Spec.Edge.SPA || d.Spec.Edge.NotFound != "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.as != as {
		p.as, p.known = as, map[string]bool{}
	}
	p.known[d.ID] = true
}

// early returns the embedded site server until the agent starts. After a reboot the sites' servers are not running, and
// without a leader they are not started.
func (n *Node) early() ingress.Local {
	if n.readiness.IsCaughtUp() {
		return nil
	}
	return n.local.Server()
}

// ServeRelease implements ingress.Local.
func (l releases) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	plain, as := l.plain.has(deployment)
	if plain {
		return l.serveSite(w, r, project, deployment)
	}
	d := l.state().Deployment(deployment)
	if d == nil || !d.IsImage() {
		l.plain.remember(d, as)
		return l.rules.serve(w, r, d, func(w http.ResponseWriter, r *http.Request, instead bool) error {
			if instead {
				r = askedOfSite(r, d)
			}
			return l.serveSite(w, r, project, deployment)
		})
	}
	if l.apps == nil {
		return errs.New(errs.NoEngine, "this node has no Docker engine and serves only static sites")
	}
	return l.apps.ServeContainer(w, r, project, deployment, d.Spec.Container.AnswersWithin())
}

func (l releases) serveSite(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	err := l.sites.ServeRelease(w, r, project, deployment)
	if err == nil || l.early == nil {
		return err
	}
	if own := l.early(); own != nil && own.ServeRelease(w, r, project, deployment) == nil {
		return nil
	}
	return err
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

// sweepCopies cleans up after volume copies that a killed process left unfinished, which may have left an application
// paused.
func (n *Node) sweepCopies(ctx context.Context) {
	if n.containers == nil {
		return
	}
	if err := n.containers.SweepCopies(ctx); err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("failed to clean up after interrupted volume copies", "error", err)
	}
}

// tidyEngine removes the leftovers of interrupted builds and pulls, until ctx is cancelled.
func (n *Node) tidyEngine(ctx context.Context) {
	if n.containers != nil {
		n.containers.CollectGarbage(ctx, n.agent.NeedsImage)
	}
}
