package soak

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

func snapshot(r *run, a *application) { r.succeeded(r.snapshot(a)) }

// snapshot creates a snapshot, with a pause limit that an overloaded machine meets.
func (r *run) snapshot(a *application) result {
	return r.kontiki("volume snapshot %s --max-pause 1m", a.name)
}

// restorable returns the complete snapshots, and creates one if there is none.
func (r *run) restorable(a *application) []fsm.VolumeSnapshot {
	for {
		all := slices.DeleteFunc(r.snapshots(a).Items, func(s fsm.VolumeSnapshot) bool { return s.Status != fsm.SnapshotComplete })
		if len(all) > 0 {
			return all
		}
		r.succeeded(r.snapshot(a))
	}
}

func deleteSnapshot(r *run, a *application) {
	r.succeeded(r.kontiki("volume delete-snapshot %s %d --yes", a.name, pick(r, r.restorable(a)).Number))
}

// restoring runs commands that may start a restore or a move, and waits for it to end. It returns nil if none was started.
func (r *run) restoring(a *application, commands func()) *fsm.Restore {
	r.t.Helper()
	previous := r.project(a).Restore
	commands()
	r.recover()
	restore := r.project(a).Restore
	if restore == nil || previous != nil && restore.ID == previous.ID {
		return nil
	}
	r.record("# the restore or move of %v is %s %s", restore.Volumes, restore.Phase, restore.Error)
	return restore
}

// replacing is like restoring, for commands that replace volumes with the data that they had between two instants. If the
// restore does not complete, the data must be unchanged.
func (r *run) replacing(a *application, volumes []string, earliest, latest instant, commands func()) (complete bool) {
	r.t.Helper()
	r.mayStop(a, a.mounting(volumes...)...)
	began := now()
	restore := r.restoring(a, commands)
	if restore == nil || restore.Phase != fsm.RestoreComplete {
		return false
	}
	if restore.Previous != 0 {
		a.undo[restore.Previous] = began - 1
	}
	for _, volume := range volumes {
		a.storeIn(volume).restore(earliest, latest, began, now())
	}
	r.reapplyFailovers(a, instant(restore.CreatedAt))
	return true
}

// reapplyFailovers applies the failovers since an instant again, because the model has learned of an earlier restore after them.
func (r *run) reapplyFailovers(a *application, since instant) {
	r.mu.Lock()
	for _, f := range r.failovers {
		f.applied = f.applied && (f.application != a || instant(f.CreatedAt) < since)
	}
	r.mu.Unlock()
	r.observeFailovers()
}

// restore runs a restore of a snapshot's volumes.
func (r *run) restore(a *application, s fsm.VolumeSnapshot, volumes []string, commands func()) (complete bool) {
	r.t.Helper()
	if s.Recovered != nil {
		return r.replacing(a, volumes, instant(s.Recovered.Time), instant(s.Recovered.Time), commands)
	}
	earliest, isUndo := a.undo[s.Number]
	if !isUndo {
		earliest = instant(s.Instant())
	}
	return r.replacing(a, volumes, earliest, instant(s.FinishedAt), commands)
}

// colocated reports whether volumes are all on one node, and the services that mount them mount no others. Only then must
// a restore of them be accepted.
func (r *run) colocated(a *application, names []string) bool {
	nodes, listed := map[string]bool{}, 0
	for _, v := range r.volumes(a).Items {
		if slices.Contains(names, v.Name) {
			nodes[v.Node] = true
			listed++
		} else if a.name == wiki && v.Needed {
			return false
		}
	}
	return len(nodes) == 1 && listed == len(names)
}

func restoreSnapshot(r *run, a *application) {
	all := r.restorable(a)
	s := pick(r, all[max(0, len(all)-6):])
	volumes, flags := s.Volumes, ""
	if volume, target, kind := pick(r, volumes), pick(r, r.machines), r.random.IntN(4); kind == 0 {
		volumes, flags = []string{volume}, "--volume "+volume
	} else if kind == 1 && single(a) {
		flags = "--to " + target.Name
	}
	colocated := r.colocated(a, volumes)
	var res result
	complete := r.restore(a, s, volumes, func() {
		if res = r.kontiki("volume restore %s --snapshot %d %s --yes", a.name, s.Number, flags); colocated {
			r.succeeded(res)
		}
	})
	if res.code == 0 && !complete {
		r.t.Fatalf("the restore is not complete, but %s", res)
	}
}

func cancelRestore(r *run, a *application) {
	s := pick(r, r.restorable(a))
	if !r.possible(r.colocated(a, s.Volumes)) {
		return
	}
	var canceled bool
	complete := r.restore(a, s, s.Volumes, func() {
		wait := r.kontikiInBackground("volume restore %s --snapshot %d --yes", a.name, s.Number)
		r.pause(3 * time.Second)
		canceled = r.possible(r.kontiki("volume restore %s --cancel", a.name).code == 0) // it may be too early or too late
		wait()
	})
	if canceled && complete {
		r.t.Fatal("the canceled restore is complete")
	}
}

func exportAndImport(r *run, a *application) {
	file, earliest := fmt.Sprintf("%s-uploads-%d.tar", a.name, r.step.number), now()
	r.repeat(nil, "volume export %s uploads -o %s --yes", a.name, file)
	latest := now()
	r.pause(3 * time.Second)
	r.replacing(a, []string{uploads}, earliest, latest, func() { r.succeeded(r.kontiki("volume import %s uploads %s --yes", a.name, file)) })
}

// planMove chooses volumes and a target, and returns the volumes and the flags that select them.
func (r *run) planMove(a *application) (volumes []string, to *machine, flags string) {
	s := pick(r, a.mounted())
	from := r.owner(a, s)
	to = pick(r, slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return m == from }))
	whole := r.chance(50)
	for _, v := range r.volumes(a).Items {
		if a.storeIn(v.Name) == s || whole && v.Node == from.Name {
			volumes = append(volumes, v.Name)
		}
	}
	r.mayStop(a, a.mounting(volumes...)...)
	if whole {
		return volumes, to, fmt.Sprintf("--from %s --to %s", from.Name, to.Name)
	}
	return volumes, to, fmt.Sprintf("--volume %s --to %s", volumes[0], to.Name)
}

func move(r *run, a *application) {
	volumes, to, flags := r.planMove(a)
	if !r.succeeded(r.kontiki("volume move %s %s --yes", a.name, flags)) {
		return
	}
	for _, v := range r.volumes(a).Items {
		if slices.Contains(volumes, v.Name) && v.Node != to.Name && !r.observeFailovers() {
			r.t.Fatalf("after the move, volume %s is on %s", v.Name, v.Node)
		}
	}
}

func cancelMove(r *run, a *application) {
	_, _, flags := r.planMove(a)
	var canceled bool
	move := r.restoring(a, func() {
		if r.succeeded(r.kontiki("volume move %s %s --detach --yes", a.name, flags)) {
			r.pause(6 * time.Second)
			canceled = r.possible(r.kontiki("volume move %s --cancel", a.name).code == 0) // it may be too late
		}
	})
	if canceled && move != nil && move.Phase == fsm.RestoreComplete {
		r.t.Fatal("the canceled move is complete")
	}
}

// gather moves the wiki's unmounted archive to its uploads, if a configuration is about to mount both in one container.
func (r *run) gather(a *application, next config) {
	if a.name != wiki || a.live == (config{}) || a.live.archive || !next.archive {
		return
	}
	for {
		to := r.owner(a, a.stores[uploads])
		if v, exists := r.volume(a, a.stores[archive]); !exists || v.Node == to.Name {
			return
		}
		r.succeeded(r.kontiki("volume move wiki --volume archive --to %s --yes", to.Name))
	}
}

func deleteStale(r *run, a *application) {
	stale := slices.DeleteFunc(r.volumes(a).Stale, func(v api.StaleVolume) bool { return v.Deleting })
	if r.possible(len(stale) > 0) {
		r.succeeded(r.kontiki("volume delete-stale %s --node %s --yes", a.name, pick(r, stale).Node))
	}
}

// drain empties a node that runs the application, and returns it to service.
func drain(r *run, a *application) {
	m := r.owner(a, pick(r, a.mounted()))
	r.step.drained = m.Name
	if r.succeeded(r.kontiki("node drain %s --move-volumes --yes", m.Name)) {
		r.awaitEnd("the drained node runs nothing but standbys", func(p process) bool { return p.node == m.Name && !p.isMember() })
	}
	r.repeat(nil, "node undrain %s", m.Name)
}

// failOver powers off the machine with one of the application's volumes, and fails over manually. Without a new snapshot,
// there may be none to start from, and the application then waits for the machine.
func failOver(r *run, a *application) {
	m, fresh := r.owner(a, pick(r, a.mounted())), r.chance(40)
	if fresh {
		r.repeat(nil, "volume snapshot %s --max-pause 1m", a.name)
		r.pause(3 * time.Second)
	}
	defer r.inject(powerOff, m)()
	r.abandon(a, m.Name)
	for part := 0; slices.ContainsFunc(r.volumes(a).Items, func(v api.Volume) bool { return v.Needed && v.Node == m.Name }); part++ {
		plans := fetch(r, func(c *client.Client) (api.FailoverPlans, error) {
			plans, err := c.FailoverPlans(r.ctx, m.Name, api.FailoverQuery{Project: a.name})
			if err == nil && (plans.Reachable || plans.Wait > 0) {
				err = errors.New("the node is still reachable, or may hold a lease")
			}
			return plans, err
		})
		if len(plans.Items) != 1 || part > len(a.stores) {
			r.t.Fatalf("after %d failovers, the plans are %+v", part, plans)
		}
		plan := plans.Items[0]
		if !r.possible(plan.Refused == nil) {
			if r.record("# the failover is refused: %v", plan.Refused); fresh {
				r.t.Fatalf("the failover is refused despite a new snapshot: %v", plan.Refused)
			}
			return
		}
		res := r.kontiki("node failover %s %s --yes", m.Name, a.name)
		if !r.observeFailovers() && !r.stalledRecently("") || res.code != 0 && len(plan.Remaining) == 0 && !r.stalledRecently("") {
			r.t.Fatalf("the plan was %+v, but %s", plan, res)
		}
	}
	r.verifyWithout(a, m)
}

// awaitFailover loses the machine with one of the application's volumes, and does nothing.
func awaitFailover(r *run, a *application) {
	m := r.owner(a, pick(r, a.mounted()))
	r.repeat(nil, "volume snapshot %s --max-pause 1m", a.name)
	r.pause(3 * time.Second)
	defer r.inject(pick(r, []*fault{powerOff, partition, nodeCrash}), m)()
	r.verifyWithout(a, m)
}

// verifyWithout checks an application's data while a machine is still down.
func (r *run) verifyWithout(a *application, m *machine) {
	r.await(a.name+" serves without "+m.Name, func() error {
		volumes, err := r.client().Volumes(r.ctx, a.name)
		if slices.ContainsFunc(volumes.Items, func(v api.Volume) bool { return v.Needed && v.Node == m.Name }) {
			return errors.New("the node still has a volume")
		}
		return errors.Join(err, r.serves(a))
	})
	r.verifyData(a)
}
