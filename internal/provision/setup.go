package provision

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// Step is one line of a plan, and the work that it describes.
type Step struct {
	Text string
	Run  func(context.Context) error
}

// Cluster is the cluster that machines join.
type Cluster interface {
	Peers(context.Context) (api.Page[api.Peer], error)
	CreateJoinToken(ctx context.Context, ttl fsm.Millis) (api.JoinTokenCreated, error)
}

// Setup turns machines into nodes.
type Setup struct {
	Hosts    []*Host
	Packages Packages
	NoDocker bool
	// HighPorts leaves the ingress on ports 7480 and 7443 instead of 80 and 443.
	HighPorts bool
}

func (s *Setup) ingressPorts() []Port {
	if s.HighPorts {
		return []Port{{"tcp", 7480}, {"tcp", 7443}}
	}
	return []Port{{"tcp", 80}, {"tcp", 443}}
}

// Add returns the steps that make the machines nodes of the cluster with the given ID.
func (s *Setup) Add(ctx context.Context, c Cluster, id string) ([]Step, error) {
	peers, err := c.Peers(ctx)
	if err != nil {
		return nil, err
	}
	for _, h := range s.Hosts {
		if h.Node.Cluster != "" && (h.Node.Cluster != id || !slices.ContainsFunc(peers.Items, func(p api.Peer) bool { return p.ID == h.Name })) {
			return nil, refusal(reuseHint, "%s has the node %s, which was removed or belongs to another cluster", h.Target, h.Name)
		}
	}
	s.HighPorts = !slices.ContainsFunc(peers.Items, func(p api.Peer) bool { return strings.HasSuffix(p.IngressAddr, ":80") })
	var members []string
	for _, p := range peers.Items {
		if p.Reachable {
			members = append(members, p.APIAddr, p.ClusterAddr)
		}
	}
	steps, err := s.prepare(peers.Items, members)
	return slices.Concat(s.await(c, peers.Items), steps, s.join(c, s.Hosts)), err
}

// await returns a step for each running node that is not ready, as after a run that failed while it waited for that node.
func (s *Setup) await(c Cluster, peers []api.Peer) (steps []Step) {
	for _, h := range s.Hosts {
		if own := func(p api.Peer) bool { return p.ID == h.Name }; h.Node.Cluster != "" && h.Running && checkReady(peers, own) != nil {
			steps = append(steps, Step{"wait for node " + h.Name, func(ctx context.Context) error { return awaitReady(ctx, c, own) }})
		}
	}
	return steps
}

// prepare checks the machines, and returns the steps that precede the creation of their nodes. addresses are those of existing nodes.
func (s *Setup) prepare(members []api.Peer, addresses []string) (steps []Step, err error) {
	if err := s.check(members); err != nil {
		return nil, err
	}
	var empty []*Host
	for _, h := range s.Hosts {
		if h.Node.Cluster != "" {
			continue
		}
		empty = append(empty, h)
		switch {
		case s.NoDocker:
		case h.Docker == DockerMissing:
			steps = append(steps, Step{"install Docker on " + h.Target, h.installDocker})
		case h.Docker == DockerStopped:
			steps = append(steps, Step{"start Docker on " + h.Target, h.startDocker})
		}
		switch p, err := s.Packages.forHost(h); {
		case err != nil && h.Package == "":
			return nil, err
		case err == nil && p.Version != h.Package:
			steps = append(steps, Step{fmt.Sprintf("install Kontiki %s on %s", p.Version, h.Target), func(ctx context.Context) error { return h.install(ctx, p) }})
		}
	}
	if len(empty) > 1 || len(empty) == 1 && len(addresses) > 0 {
		text := "check that the new machines reach each other on 7400/tcp, 7401/tcp and 7401/udp"
		if len(empty) == 1 {
			text = "check that " + empty[0].Target + " reaches the nodes on 7400/tcp and 7401/tcp"
		}
		steps = append(steps, Step{text, func(ctx context.Context) error { return checkReachable(ctx, empty, addresses) }})
	}
	return steps, nil
}

// join returns the steps that join the machines to the cluster and start their nodes, one at a time.
func (s *Setup) join(c Cluster, hosts []*Host) (steps []Step) {
	for _, h := range hosts {
		switch {
		case h.Node.Cluster == "":
			steps = append(steps, Step{fmt.Sprintf("join %s as node %s at %s", h.Target, h.Name, h.Address), func(ctx context.Context) error { return s.joinHost(ctx, c, h) }})
		case !h.Running:
			steps = append(steps, Step{fmt.Sprintf("start node %s on %s", h.Name, h.Target), func(ctx context.Context) error { return h.startNode(ctx, c) }})
		}
	}
	return steps
}

func (s *Setup) joinHost(ctx context.Context, c Cluster, h *Host) error {
	peers, err := c.Peers(ctx)
	if err != nil {
		return err
	}
	through := slices.IndexFunc(peers.Items, func(p api.Peer) bool { return p.Reachable })
	if err := checkNotMember(h, peers.Items); err != nil {
		return err
	}
	token, err := c.CreateJoinToken(ctx, fsm.Millis((10 * time.Minute).Milliseconds()))
	if err != nil {
		return err
	}
	script := s.configure() + "kontiki join --token-file - " + quote("--node", h.Name, "--advertise", h.Address, "https://"+peers.Items[max(through, 0)].APIAddr)
	if _, err := h.run(ctx, "join the cluster", script, strings.NewReader(token.Token)); err != nil {
		return err
	}
	return h.startNode(ctx, c)
}

// configure returns the script that sets the ports of a new node.
func (s *Setup) configure() string {
	if s.HighPorts {
		return ""
	}
	return "sed -i 's/^#ingress/ingress/' /etc/kontiki/kontiki.yaml\n"
}

func (h *Host) startNode(ctx context.Context, c Cluster) error {
	if _, err := h.run(ctx, "start the node", "systemctl -q enable --now kontiki", nil); err != nil {
		return err
	}
	return awaitReady(ctx, c, func(p api.Peer) bool { return p.ID == h.Name })
}

// readyWithin is how long a node may take to start and catch up.
const readyWithin = 3 * time.Minute

// awaitReady waits until the cluster has a leader, and the selected nodes are reachable and ready.
func awaitReady(ctx context.Context, c Cluster, selected func(api.Peer) bool) error {
	for deadline := time.Now().Add(readyWithin); ; {
		peers, err := c.Peers(ctx)
		if err == nil {
			err = checkReady(peers.Items, selected)
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := backoff.For(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

func checkReady(peers []api.Peer, selected func(api.Peer) bool) error {
	const hint = "check its firewall and journalctl -u kontiki on its machine, then run the command again"
	for _, p := range peers {
		if selected(p) && (!p.Reachable || p.State.Unreachable()) {
			return refusal(hint, "node %s is not ready", p.ID)
		}
	}
	if !slices.ContainsFunc(peers, selected) || !slices.ContainsFunc(peers, func(p api.Peer) bool { return p.Role == api.RoleLeader }) {
		return refusal(hint, "the cluster has no leader, or does not list the node")
	}
	return nil
}
