package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/database/failover/failovertest"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// emptyVolume is the name of the only volume that containers do not write to.
const emptyVolume = "empty"

// dockerVolume is one generation of a volume on a node, with what the user has allowed to happen to it.
type dockerVolume struct {
	engine.Volume
	node, id  string
	content   int  // see ledger
	hasData   bool // a container or a restore has written to it
	mounted   bool // at some time
	mayBeLost bool // it was created before the state recorded the volumes of failed deployments
	wasLive   bool // a live deployment has used it
	restored  bool // later projects of the same name may mount it
	purgeable bool
	server    *failovertest.Server // see postgres
}

func (v *dockerVolume) acceptsWrites() bool {
	return v.Name != emptyVolume && !fsm.Volume{Name: v.Name}.OfPreview()
}

// volume returns nil if there is no such volume.
func (e *engines) volume(node, name string, generation uint64) *dockerVolume {
	for _, v := range e.volumes {
		if v.node == node && v.Name == name && v.Generation == generation {
			return v
		}
	}
	return nil
}

// ensureVolume returns the current generation of a volume, and creates it for d if it is missing.
func (e nodeEngine) ensureVolume(d *fsm.Deployment, name string) *dockerVolume {
	generation := e.n.fsm.State().Project(d.Project).VolumeGeneration(name, e.n.id)
	v := e.volume(e.n.id, name, generation)
	if v == nil {
		v = &dockerVolume{Project: d.Project, Deployment: d.ID, Index: d.CreateIndex, Name: name, Generation: generation,
			node: e.n.id, id: fsm.NewID(), mayBeLost: !e.n.fsm.State().Has(feature.Trash)}
		e.volumes = append(e.volumes, v)
		e.w.book.logEvent("%s creates generation %d of volume %s for #%d", e.n.id, generation, name, d.Number)
	}
	return v
}

// mount returns the volumes of a new container. It checks that the container gets no data of a deleted project.
func (e nodeEngine) mount(d *fsm.Deployment) (mounts []*dockerVolume) {
	p := e.n.fsm.State().Project(d.Project)
	for _, m := range d.Spec.Container.Volumes {
		v := e.ensureVolume(d, m.Name)
		if p != nil && d.CreateIndex >= p.CreateIndex && v.Index < p.CreateIndex && v.hasData && !v.restored {
			e.w.fatalf("service %s of #%d mounts a volume of a deleted project: %+v", d.Service, d.Number, v)
		}
		v.mounted = true
		mounts = append(mounts, v)
	}
	return mounts
}

// lose removes a volume and the containers that mount it, unless one of them is paused or stopped.
func (e *engines) lose(r fsm.VolumeRecord) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(e.volumes, func(v *dockerVolume) bool { return v.id == r.ID })
	if i < 0 {
		return false
	}
	v := e.volumes[i]
	mounts := func(c *container) bool { return slices.Contains(c.mounts, v) }
	if !slices.ContainsFunc(e.containers, mounts) || slices.ContainsFunc(e.containers, func(c *container) bool { return mounts(c) && (!c.running() || c.paused) }) {
		return false
	}
	e.w.book.logStep("volume %s disappears from %s", v.Name, v.node)
	e.w.recovered.Store(int64(fsm.Now()))
	e.containers, e.volumes = slices.DeleteFunc(e.containers, mounts), slices.Delete(e.volumes, i, i+1)
	return true
}

// isDiscardedCopy reports whether the volume was written by a move, restore or failover that did not complete. It may
// have existed before, if no container wrote to it.
func (e nodeEngine) isDiscardedCopy(v *dockerVolume) bool {
	p, t := e.n.fsm.State().Project(v.Project), e.n.fsm.State().TrashEntryOf(v.Project, v.Name, v.node, v.Generation)
	if t != nil { // the project was deleted before the node had removed the copy
		return !v.mounted && t.Purging && strings.HasPrefix(t.Reason, "stale volume: ")
	}
	return !(v.mounted && v.hasData) && p != nil && slices.ContainsFunc(p.StaleVolumes, func(s fsm.StaleVolume) bool {
		return s.Deleting && s.Name == v.Name && s.Node == v.node && s.Generation == v.Generation
	})
}

// removeVolume checks that the volume's data may be lost. Like Docker, it refuses to remove a volume that a container mounts.
func (e nodeEngine) removeVolume(v *dockerVolume) error {
	switch s := e.n.fsm.State(); {
	case e.isDiscardedCopy(v), v.purgeable:
	case v.hasData:
		e.w.fatalf("a volume with data is removed before it was purged or has expired: %+v", v)
	case s.TrashEntryOf(v.Project, v.Name, v.node, v.Generation) == nil && s.HasVolumeData(v.Project, v.Name, v.node, v.Generation):
		e.w.fatalf("a recorded volume is removed: %+v", v)
	}
	for _, c := range e.containers {
		if slices.Contains(c.mounts, v) {
			return errs.New(errs.Unavailable, "the volume is in use")
		}
	}
	e.w.book.logEvent("%s removes generation %d of volume %s", v.node, v.Generation, v.Name)
	e.volumes = slices.DeleteFunc(e.volumes, func(o *dockerVolume) bool { return o == v })
	return nil
}

func (e nodeEngine) RemoveVolumes(ctx context.Context, _ string, keep func(engine.Volume) bool) error {
	return e.do(ctx, func() error {
		for _, v := range slices.Clone(e.volumes) {
			if v.node != e.n.id || keep(v.Volume) {
				continue
			}
			if err := e.removeVolume(v); err != nil {
				return err
			}
		}
		return nil
	})
}

func (e nodeEngine) PurgeVolume(ctx context.Context, ref engine.VolumeRef) error {
	return e.do(ctx, func() error {
		if v := e.volume(e.n.id, ref.Name, ref.Generation); v != nil {
			return e.removeVolume(v)
		}
		return nil
	})
}

func (e nodeEngine) MeasureVolume(ctx context.Context, ref engine.VolumeRef) (u volume.Usage, err error) {
	err = e.do(ctx, func() error {
		switch v := e.volume(e.n.id, ref.Name, ref.Generation); {
		case v == nil:
			return errs.New(errs.NotFound, "no such volume")
		case v.hasData:
			u = volume.Usage{Entries: 1, Bytes: 1}
		}
		return nil
	})
	return u, err
}

func (e nodeEngine) FindVolumes(ctx context.Context, project string, names []string) (all []fsm.FoundVolume, err error) {
	err = e.do(ctx, func() error {
		for _, name := range names {
			found := fsm.FoundVolume{Name: name, Generation: e.n.fsm.State().Project(project).VolumeGeneration(name, e.n.id)}
			if v := e.volume(e.n.id, name, found.Generation); v != nil {
				found.ID = v.id
			}
			all = append(all, found)
		}
		return nil
	})
	return all, err
}

// volumesAsCommitted describes how the engines differ from the recorded volumes and the trash, or returns "" if they match.
func (w *world) volumesAsCommitted() string {
	e, s := w.engines, w.nodes[0].fsm.State()
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, v := range e.volumes {
		d := s.Deployment(v.Deployment)
		ofPreview := fsm.Volume{Name: v.Name}.OfPreview() && d != nil && !d.Collected && !d.Status.InVain()
		if !ofPreview && !v.mayBeLost && !s.Removed(v.node) && !s.HasVolumeData(v.Project, v.Name, v.node, v.Generation) {
			return fmt.Sprintf("the state does not list %+v", v)
		}
	}
	for _, t := range s.Trash() {
		if exists := e.volume(t.Node, t.Name, t.Generation) != nil; t.Purging || t.Measured != exists || t.Missing == exists {
			return fmt.Sprintf("the trash has %+v", t)
		}
	}
	p := s.Project("shop")
	for i, r := range p.Volumes {
		if r.Missing != "" || e.volume(r.Node, r.Name, p.VolumeGeneration(r.Name, r.Node)) == nil || i > 0 && p.Volumes[i-1].Name == r.Name {
			return fmt.Sprintf("volume %s is missing or on two nodes: %+v", r.Name, p.Volumes)
		}
	}
	return ""
}
