package provision

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// Access holds an admin token and the fingerprint of the cluster CA.
type Access struct {
	Token       string `json:"token"`
	Fingerprint string `json:"fingerprint"`
}

// Creation creates a cluster, or finishes one that some of the machines already belong to.
type Creation struct {
	Setup
	BaseDomain string
	Settings   []string // as kontiki settings set takes them
	// Known is the stored access to a cluster, which must be this one; it is zero if there is none.
	Known Access
	// Save stores new access as soon as it exists.
	Save func(context.Context, Access) error
}

// Plan returns the steps that are still missing. If any machine has a node, no second cluster is created.
func (c *Creation) Plan(ctx context.Context) ([]Step, error) {
	first := c.Hosts[max(0, slices.IndexFunc(c.Hosts, func(h *Host) bool { return h.Node.Cluster != "" }))]
	if c.Known != (Access{}) && c.Known.Fingerprint != first.Node.Fingerprint {
		return nil, refusal("to add machines to that cluster, use kontiki node add. To create another one, add --context NAME",
			"you are signed in to a cluster that none of these machines belongs to")
	}
	var addresses []string
	for _, h := range c.Hosts {
		if h.Node.Cluster != "" && h.Running {
			addresses = append(addresses, net.JoinHostPort(h.Address, "7400"), net.JoinHostPort(h.Address, "7401"))
		}
	}
	cluster := &remoteCluster{host: first, token: c.Known.Token}
	var peers api.Page[api.Peer]
	if first.Running && cluster.token != "" {
		peers, _ = cluster.Peers(ctx) // without them, the plan waits for the nodes, and that step reports the error
	}
	steps, err := c.prepare(peers.Items, addresses)
	if err != nil {
		return nil, err
	}
	signIn := func(ctx context.Context, access Access) error {
		cluster.token = access.Token
		return c.Save(ctx, access)
	}
	start := func(ctx context.Context) error { return first.startNode(ctx, cluster) }
	switch {
	case first.Node.Cluster == "":
		steps = append(steps, Step{fmt.Sprintf("create the cluster on %s as node %s at %s, and sign in", first.Target, first.Name, first.Address), func(ctx context.Context) error {
			access, err := c.initialize(ctx, first)
			if err == nil {
				err = signIn(ctx, access)
			}
			if err != nil {
				return err
			}
			return start(ctx)
		}})
	default:
		steps = append(steps, c.resume(first, cluster, peers.Items, signIn)...)
	}
	steps = append(steps, c.join(cluster, slices.DeleteFunc(slices.Clone(c.Hosts), func(h *Host) bool { return h == first || h.Node.Cluster != "" }))...)
	if len(c.Settings) > 0 {
		steps = append(steps, Step{"set " + strings.Join(c.Settings, " "), func(ctx context.Context) error {
			_, err := cluster.call(ctx, append([]string{"settings", "set"}, c.Settings...)...)
			return err
		}})
	}
	return steps, nil
}

// resume returns the steps that start the existing nodes and sign in. They start together, because one alone may lack a quorum.
func (c *Creation) resume(first *Host, cluster *remoteCluster, peers []api.Peer, signIn func(context.Context, Access) error) (steps []Step) {
	for _, h := range c.Hosts {
		if h.Node.Cluster != "" && !h.Running {
			steps = append(steps, Step{fmt.Sprintf("start node %s on %s", h.Name, h.Target), func(ctx context.Context) error {
				_, err := h.run(ctx, "start the node", "systemctl -q enable --now kontiki", nil)
				return err
			}})
		}
	}
	if c.Known.Token == "" {
		steps = append(steps, Step{"sign in with a new admin token", func(ctx context.Context) error {
			token, err := first.newAdminToken(ctx)
			if err != nil {
				return err
			}
			return signIn(ctx, Access{Token: token, Fingerprint: first.Node.Fingerprint})
		}})
	}
	if len(steps) > 0 || len(c.await(cluster, peers)) > 0 {
		steps = append(steps, Step{"wait for the existing nodes", func(ctx context.Context) error {
			return awaitReady(ctx, cluster, func(p api.Peer) bool {
				return slices.ContainsFunc(c.Hosts, func(h *Host) bool { return h.Node.ID == p.ID })
			})
		}})
	}
	return steps
}

func (c *Creation) initialize(ctx context.Context, h *Host) (access Access, err error) {
	out, err := h.run(ctx, "create the cluster", c.configure()+"kontiki init --json --no-context --protect-old-deployments "+
		quote("--node", h.Name, "--advertise", h.Address, "--base-domain", c.BaseDomain), nil)
	if err != nil {
		return access, err
	}
	err = decode(out, &access)
	return access, err
}

// newAdminToken waits for the node, which may just have started. The command's context file is discarded.
func (h *Host) newAdminToken(ctx context.Context) (string, error) {
	out, err := h.run(ctx, "create a token", `unset SUDO_USER SUDO_UID XDG_CONFIG_HOME; HOME=$(mktemp -d); trap 'rm -rf "$HOME"' EXIT; tries=0
until kontiki token create setup-`+strings.ToLower(rand.Text()[:6])+` --json --data `+dataDir+`; do [ $((tries += 1)) -lt 30 ]; sleep 1; done`, nil)
	if err != nil {
		return "", err
	}
	var created api.TokenCreated
	err = decode(out, &created)
	return created.Secret, err
}

// decode never quotes the output, which may contain a token.
func decode[T any](output string, v *T) error {
	if json.Unmarshal([]byte(output), v) != nil {
		return refusal("use a package of the same version as this command", "kontiki printed something unexpected on the machine")
	}
	return nil
}

// remoteCluster uses the CLI on a node, because this machine may reach the nodes only through ssh.
type remoteCluster struct {
	host  *Host
	token string
}

func (r *remoteCluster) call(ctx context.Context, args ...string) (string, error) {
	script := "read -r KONTIKI_TOKEN; export KONTIKI_TOKEN; HOME=/nonexistent kontiki --json --server http://127.0.0.1:" + strconv.Itoa(apiPort.Number) + " " + quote(args...)
	return r.host.run(ctx, "run kontiki "+strings.Join(args[:2], " "), script, strings.NewReader(r.token+"\n"))
}

// Peers implements Cluster.
func (r *remoteCluster) Peers(ctx context.Context) (page api.Page[api.Peer], err error) {
	out, err := r.call(ctx, "peers", "list")
	if err == nil {
		err = decode(out, &page)
	}
	return page, err
}

// CreateJoinToken implements Cluster.
func (r *remoteCluster) CreateJoinToken(ctx context.Context, ttl fsm.Millis) (created api.JoinTokenCreated, err error) {
	out, err := r.call(ctx, "token", "join", "--ttl", ttl.Std().String())
	if err == nil {
		err = decode(out, &created)
	}
	return created, err
}
