package lease

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
)

// keepCovered calls cover as often as the leases are renewed, until ctx is done. It runs apart from the renewals, which must not
// wait for the engine, and which fail without a leader, when the leases matter most.
func (k *Keeper) keepCovered(ctx context.Context) {
	delay := func() time.Duration {
		return cmp.Or(interval(k.cfg.Replica.State().Lease(k.cfg.Node).Projects), attemptTimeout)
	}
	failed := false
	for pass := 0; backoff.For(ctx, delay()) == nil; pass++ {
		if !k.hasGrants() {
			continue
		}
		err := k.cover(ctx, pass%renewalsPerLease == 0)
		if err != nil && !failed && ctx.Err() == nil {
			k.cfg.Logger.Warn("cannot check that the failover leases cover all containers; retrying", "error", err)
		}
		failed = err != nil
	}
}

// cover adds the containers that have bypassed Admit to their leases, such as one that another tool has recreated with the same labels,
// and disables their restart policy. With recheck, it does that for the known containers too, which takes a request for each.
func (k *Keeper) cover(ctx context.Context, recheck bool) error {
	users, err := k.cfg.Engine.VolumeUsers(ctx, "")
	if err != nil {
		return err
	}
	users = slices.DeleteFunc(users, func(c engine.VolumeUser) bool {
		g, granted := k.snapshot()[c.Project]
		if slices.Contains(g.Containers, c.ID) {
			return !recheck
		}
		// The state may be outdated, so an unknown deployment may be one that must outlive the lease.
		return !granted || k.cfg.Replica.State().Deployment(c.Deployment) == nil || !k.needsLease(c)
	})
	if len(users) == 0 {
		return nil
	}
	err = k.update(ctx, func(all grants) {
		for _, c := range users {
			all.add(c)
		}
	})
	for _, c := range users {
		err = errors.Join(err, k.disableRestart(ctx, c))
	}
	return err
}

// disableRestart disables a container's restart policy, unless its lease has been released.
func (k *Keeper) disableRestart(ctx context.Context, c engine.VolumeUser) error {
	unlock, err := k.policies.Exclusive(ctx, c.ID, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if !slices.Contains(k.snapshot()[c.Project].Containers, c.ID) {
		return nil
	}
	return k.cfg.Engine.SetAutoRestart(ctx, c.ID, false)
}
