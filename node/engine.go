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
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker"
	"kontiki/internal/ingress"
	"kontiki/internal/static"
)

// openContainerEngine opens the engine that cfg.Host names. Another kind of engine is a package like docker, and is told apart here
// by its address.
func openContainerEngine(ctx context.Context, cfg engine.Config) (engine.Engine, error) {
	e, err := docker.Open(ctx, cfg)
	if err != nil {
		return nil, err // with no engine in the interface
	}
	return e, nil
}

// engineHost gives the address of the engine that a containers.Config with this Host opens.
func engineHost(host string) (string, error) { return docker.HostOf(host) }

// EngineUsable reports why a node of this program could not run containers with the engine at host, "" for the usual one.
func EngineUsable(ctx context.Context, host string) error { return docker.Usable(ctx, host) }

// manualVolume returns the engine's name for a missing volume on a node, and the command that creates it there.
var manualVolume = docker.ManualVolume

// VolumeCommands gives the command lines that show a volume of the engine at host and that remove it.
func VolumeCommands(host, id string) (inspect, remove string) { return docker.VolumeCommands(host, id) }

// HoldPaused is the watchdog process that keeps containers paused while their volumes are copied; see docker.HoldPaused.
func HoldPaused(ctx context.Context, ids []string, lease time.Duration, in io.Reader, out io.Writer) error {
	return docker.HoldPaused(ctx, ids, lease, in, out)
}

// served is an engine the ingress can serve sites from.
type served interface {
	agent.SiteServers
	ingress.Local
}

// openEngine chooses what runs the sites' servers. A Docker engine runs applications too. A node that has run on one stays with
// it while it does not answer: after a reboot it may come up later than the node, and what it runs nothing else can serve.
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

// rememberEngine writes down for the next start what the node runs on.
func (n *Node) rememberEngine() error {
	n.identity.Docker = n.engine == EngineDocker
	return n.remember(func(id *Identity) { id.Docker = n.identity.Docker })
}

func (n *Node) openContainers(ctx context.Context) (engine.Engine, error) {
	e, err := openContainerEngine(ctx, engine.Config{Host: n.cfg.DockerHost, ClusterID: n.identity.ClusterID, NodeID: n.ID(),
		DataDir: n.cfg.DataDir, Logger: n.cfg.Logger, Keep: n.logs.KeepOutput, Later: n.identity.Docker,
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

// agentApps is what the agent needs for applications in containers, and for what was not uploaded.
func (n *Node) agentApps() agent.Apps {
	none := agent.NoEngine{Hint: n.cfg.EngineHint}
	apps := agent.Apps{Sources: sources{dir: n.cfg.path(clonesDir), state: n.fsm.State, rules: func() fsm.SourceRules { return n.fsm.State().Settings().Sources },
		approved: n.approvedFor, level: n.fsm.Level},
		Images: none, Containers: none, Output: none, Secrets: n.secrets, Peers: peerImages{n},
		Mask: maskSecrets, Builds: n.cfg.Builds}
	if n.containers != nil {
		apps.Images, apps.Containers, apps.Output, apps.PutBack = n.containers, n.containers, n.containers, n.putBack
		apps.FindVolumes = n.containers.FindVolumes
	}
	return apps
}

// releases serves what is on this node: an application by its container, a site by what serves sites.
type releases struct {
	sites ingress.Local
	apps  engine.Engine // nil without
	state func() *fsm.State
	early func() ingress.Local // serves sites whose servers do not run; gives nil when somebody sees to those
	rules *siteRules           // nil for serving all sites as they are
	plain *plainSites          // nil for looking at the state each time
}

// plainSites remembers which releases are sites that nothing is to be done for but to give their files. Looking that up in the state
// takes longer than finding a page. It holds until the next log entry is applied.
type plainSites struct {
	changed func() <-chan struct{} // as that of fsm.FSM

	mu    sync.RWMutex
	as    <-chan struct{}
	known map[string]bool // by deployment; of those that the state has, so it is bounded
}

// has reports whether a release is known to be such a site, and gives what remember needs.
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

// early serves sites itself until the agent starts: after a reboot their servers do not run, and without a leader nobody starts them.
func (n *Node) early() ingress.Local {
	if n.isCaughtUp() {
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

// sweepPulls settles what pulls of a process that was killed have brought. The agent must not run yet.
func (n *Node) sweepPulls(ctx context.Context) {
	if n.containers == nil {
		return
	}
	if err := n.containers.SweepPulls(ctx, n.agent.NeedsImage); err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("pulled images cannot be cleaned up", "error", err)
	}
}

// sweepCopies ends what copies of volumes have left that a process was killed in: a paused application answers nobody.
func (n *Node) sweepCopies(ctx context.Context) {
	if n.containers == nil {
		return
	}
	if err := n.containers.SweepCopies(ctx); err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("what copies of volumes have left cannot be cleaned up", "error", err)
	}
}

// tidyEngine has the engine remove what builds and pulls leave that are cut off, until ctx ends.
func (n *Node) tidyEngine(ctx context.Context) {
	if n.containers != nil {
		n.containers.Tidy(ctx, n.agent.NeedsImage)
	}
}
