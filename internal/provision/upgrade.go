package provision

import (
	"context"
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/internal/base/backoff"
)

// Upgrade returns the steps that install a package on the nodes of the cluster with the given ID, one at a time and the leader last.
func Upgrade(ctx context.Context, c Cluster, id string, hosts []*Host, packages Packages) (steps []Step, err error) {
	all := func(api.Peer) bool { return true }
	peers, err := backoff.Recheck(ctx, c.Peers, func(p api.Page[api.Peer]) bool { return checkReady(p.Items, all) == nil })
	if err != nil {
		return nil, err
	}
	hosts = slices.Clone(hosts)
	if i := slices.IndexFunc(hosts, func(h *Host) bool {
		return slices.ContainsFunc(peers.Items, func(p api.Peer) bool { return p.ID == h.Name && p.Role == api.RoleLeader })
	}); i >= 0 {
		leader := hosts[i]
		hosts = append(slices.Delete(hosts, i, i+1), leader)
	}
	for _, h := range hosts {
		step, err := h.upgrade(ctx, id, packages)
		if err != nil {
			return nil, err
		}
		if step.Run == nil {
			continue
		}
		steps = append(steps, Step{step.Text, func(ctx context.Context) error {
			if err := awaitReady(ctx, c, all); err != nil {
				return err
			}
			if err := step.Run(ctx); err != nil {
				return err
			}
			return awaitReady(ctx, c, all)
		}})
	}
	if len(steps) == 0 {
		return nil, nil
	}
	return steps, checkReady(peers.Items, all)
}

// upgrade returns the step that upgrades the machine's node, or the zero Step if it is up to date.
func (h *Host) upgrade(ctx context.Context, cluster string, packages Packages) (Step, error) {
	if h.Node.Cluster != cluster || h.Arch == "" || !h.Packaged {
		return Step{}, refusal("name the machines of this cluster's nodes. Upgrade a node that does not use the Debian package with kontiki upgrade on its machine",
			"%s has no node of this cluster that uses the Debian package", h.Target)
	}
	p, err := packages.forHost(h)
	switch {
	case err != nil:
		return Step{}, err
	case p.Version == h.Package && !h.Outdated:
		return Step{}, nil
	case p.Version == h.Package:
		return Step{fmt.Sprintf("restart node %s, which still runs the previous version", h.Name), func(ctx context.Context) error {
			_, err := h.run(ctx, "restart the node", "systemctl restart kontiki", nil)
			return err
		}}, nil
	}
	if h.Package != "" { // otherwise an earlier upgrade has failed
		if newer, err := h.isNewer(ctx, p); err != nil {
			return Step{}, err
		} else if !newer {
			return Step{}, refusal("to downgrade, see docs/operations/upgrade.md", "%s has version %s, which is newer than %s", h.Target, h.Package, p.Version)
		}
	}
	return Step{fmt.Sprintf("upgrade node %s on %s to %s", h.Name, h.Target, p.Version), func(ctx context.Context) error {
		if err := h.install(ctx, p); err != nil {
			return err
		}
		if err := h.inspect(ctx); err != nil || h.Running && !h.Outdated {
			return err
		}
		return refusal("check kontiki peers, then run the command again", "the package was installed on %s, but node %s was not restarted with it", h.Target, h.Name)
	}}, nil
}
