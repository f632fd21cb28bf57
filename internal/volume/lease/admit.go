package lease

import (
	"context"
	"errors"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
)

// admitTimeout is how long the start of a container waits for a valid lease.
const admitTimeout = 20 * time.Second

// Active implements engine.LeaseGate.
func (k *Keeper) Active() bool {
	held := k.cfg.Replica.State().Lease(k.cfg.Node)
	return k.hasGrants() || len(held.Projects)+len(held.Revoked) > 0
}

// requires reports whether the project's containers need a lease to start.
func (k *Keeper) requires(project string) (required, revoked bool) {
	held := k.cfg.Replica.State().Lease(k.cfg.Node)
	_, granted := k.snapshot()[project]
	revoked = slices.Contains(held.Revoked, project)
	return granted || revoked || held.Expiry(project) != 0, revoked
}

// Admit implements engine.LeaseGate. It waits for a valid lease, because a node that has just started may not have one yet.
func (k *Keeper) Admit(ctx context.Context, c engine.VolumeUser) error {
	if required, _ := k.requires(c.Project); !required || !k.needsLease(c) {
		return nil
	}
	if err := k.cfg.Engine.SetAutoRestart(ctx, c.ID, false); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	for {
		err := k.tryAdmit(ctx, c)
		if err == nil {
			return nil
		}
		if required, revoked := k.requires(c.Project); !required || revoked || backoff.For(ctx, retryDelay) != nil {
			return errs.New(errs.Unavailable, "node %s has no valid failover lease to run project %q: %w", k.cfg.Node, c.Project, err).
				WithHint("automatic failover requires quorum and a running watchdog container on the node; check both with: kontiki status")
		}
	}
}

// add puts a container under its project's lease, if there is one.
func (all grants) add(c engine.VolumeUser) {
	if g, ok := all[c.Project]; ok && !slices.Contains(g.Containers, c.ID) {
		all[c.Project] = grant{g.Expires, append(slices.Clip(g.Containers), c.ID)}
	}
}

func (k *Keeper) tryAdmit(ctx context.Context, c engine.VolumeUser) error {
	if _, revoked := k.requires(c.Project); revoked {
		return errors.New("the project has failed over to another node")
	}
	if err := k.write(func(all grants) { all.add(c) }); err != nil {
		return err
	}
	listed := slices.Contains(k.snapshot()[c.Project].Containers, c.ID)
	left, err := k.remaining(ctx)
	if err == nil && (!listed || left[c.Project] == 0) {
		err = errors.New("the lease has expired")
	}
	return err
}
