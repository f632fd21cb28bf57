package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// restoreOwner returns the node that has the volumes that a restore replaces, or "" if the project has none of them. That
// node may have been removed. Of several replicas, it selects the one on the node prefer.
func (p *Project) restoreOwner(volumes []string, prefer string) (string, error) {
	var nodes []string
	for _, r := range p.Volumes {
		if slices.Contains(volumes, r.Name) && (r.Node == prefer || p.volume(r.Name, prefer) < 0) {
			nodes = with(nodes, r.Node)
		}
	}
	switch len(nodes) {
	case 0:
		return "", nil
	case 1:
		return nodes[0], nil
	}
	return "", errs.New(errs.Conflict, "the volumes are on several nodes: %s", strings.Join(nodes, ", ")).
		WithHint("use --volume to select one volume, or --to to select the replica on one node. To list the volumes, run: kontiki volume list %s", p.Name)
}

// replicaOwner is restoreOwner for the replica of the volumes that a restore of v prefers.
func (s *State) replicaOwner(p *Project, v *VolumeSnapshot, volumes []string, to string) (string, error) {
	p = s.withoutOutdated(p)
	if _, err := p.restoreOwner(volumes, ""); err != nil && s.Has(feature.Databases) &&
		!slices.ContainsFunc(volumes, func(name string) bool { return len(nodesOf(p.Volumes, name)) > 1 }) {
		return "", errs.From(err).WithHint("run kontiki stop %s, restore each of %s with --volume, and then run kontiki start %[1]s", p.Name, strings.Join(volumes, ", "))
	}
	hasReplica := !slices.ContainsFunc(volumes, func(name string) bool { return p.volume(name, to) < 0 })
	if v.Project == p.Name && v.Number != 0 && (!hasReplica || p.volume(volumes[0], v.Node) >= 0) {
		return p.restoreOwner(volumes, v.Node)
	}
	return p.restoreOwner(volumes, to)
}

// restoreTarget returns the node on which to restore the given volumes of a snapshot: the node that has them, unless to names
// another one or that node was removed.
func (s *State) restoreTarget(p *Project, v *VolumeSnapshot, volumes []string, to string) (string, error) {
	owner, err := s.replicaOwner(p, v, volumes, to)
	if err != nil {
		return "", err
	}
	if s.Node(owner) == nil {
		return s.newVolumeNode(p, v, volumes, to)
	}
	if err := s.checkReady(owner); err != nil || to == "" || to == owner {
		return owner, err
	}
	for _, name := range s.VolumeGroup(p, owner, volumes) {
		if !slices.Contains(volumes, name) {
			return "", errs.New(errs.Conflict, "cannot separate the volumes of a service: volume %q was not selected and would stay on node %s", name, owner).WithField("to").
				WithHint("restore all of the service's volumes, or move them first: kontiki volume move %s%s", p.Name, s.restoreHint(" --volume "+name+" --from "+owner+" --to "+clip(to), ""))
		}
	}
	return to, cmp.Or(s.checkMovable(p, volumes), s.CheckVolumeTarget(p, volumes, to))
}

// newVolumeNode chooses a node for volumes that no member has.
func (s *State) newVolumeNode(p *Project, v *VolumeSnapshot, volumes []string, to string) (string, error) {
	candidates := []string{to}
	if to == "" {
		candidates = slices.Clone(v.Copies)
		for n := range s.Nodes() {
			candidates = append(candidates, n.ID)
		}
	}
	// Prefer the nodes that have related volumes, because a service may mount several of them together.
	for _, r := range p.Volumes {
		if to == "" && (slices.Contains(v.Volumes, r.Name) || !s.hasApplication(p)) && !slices.Contains(volumes, r.Name) {
			candidates = slices.Insert(candidates, 0, r.Node)
		}
	}
	for _, id := range candidates {
		n := s.Node(id)
		cannotRun := func(w *Deployment) bool { return w.mountsAny(volumes) && !n.Runs(w) }
		if n != nil && n.State == NodeReady && n.Drain == "" && n.HasDocker() && !slices.ContainsFunc(s.ActiveWorkloads(p), cannotRun) &&
			!slices.ContainsFunc(volumes, func(name string) bool { return p.volume(name, id) >= 0 }) {
			return id, nil
		}
	}
	return "", errs.New(errs.Conflict, "no suitable node for %s", strings.Join(volumes, ", ")).WithField("to").
		WithHint("a target node must be ready, not drained, and able to run the images. It must not have a volume with the same name%s",
			s.restoreHint(". To download the data instead, use kontiki volume export", ""))
}

// hasApplication reports whether the project has been deployed, apart from its attached databases.
func (s *State) hasApplication(p *Project) bool {
	return p.Active != "" && !s.ActiveOf(p).OnlyDatabases()
}

// placeRestore sets the nodes of a restore of the project's own volumes.
func (s *State) placeRestore(p *Project, r *Restore, v *VolumeSnapshot, to string) (err error) {
	// A deployed project gets no new volume, because a mistyped name would look like a successful restore.
	for _, name := range r.Volumes {
		if s.hasApplication(p) && !slices.ContainsFunc(p.Volumes, func(x VolumeRecord) bool { return x.Name == name }) {
			return errs.New(errs.NotFound, "project %q has no volume %q", p.Name, clip(name)).WithField("volume").
				WithHint("select a volume with --volume; list them with: kontiki volume list %s", p.Name)
		}
	}
	// No snapshot of the current data precedes the restore of these.
	lost := slices.DeleteFunc(slices.Clone(p.Volumes), func(x VolumeRecord) bool {
		return !slices.Contains(r.Volumes, x.Name) || x.Missing == "" && s.Node(x.Node) != nil
	})
	if err := s.checkNoStandby(p.Name, lost); err != nil {
		return err
	}
	if err := s.checkNoPreviewInProgress(p); err != nil && len(lost) == 0 { // the recovery of a service that is down does not wait
		return err
	}
	if r.Node, err = s.restoreTarget(p, v, r.Volumes, to); err != nil {
		return err
	}
	if owner, _ := s.replicaOwner(p, v, r.Volumes, to); owner != r.Node && s.Node(owner) != nil { // restoreTarget has checked the error
		r.Owner = owner
	}
	for _, w := range s.volumeUsers(p, r.Volumes) {
		if constraint := w.Scheduling.Unmet(s.Node(r.Node)); constraint != "" && w.Live() && !w.OneShot && !w.Replicated() && len(lost) == 0 && s.Has(feature.ReplacedData) {
			return errs.New(errs.Conflict, "%s could not start again after the restore, because node %s does not satisfy %s", w.DisplayName(), r.Node, constraint).
				WithHint("change the node's labels or the service's constraints, or restore to another node with --to")
		}
	}
	for _, o := range s.VolumeSnapshots(p.Name) {
		if o.Node == r.Owner && o.Status == SnapshotPending && o.Recovered != nil && len(lost) == 0 { // the services would be stopped until it ends
			return errs.New(errs.Conflict, "a point-in-time recovery is running on node %s, which the volumes would leave", o.Node).WithField("to").
				WithHint("wait for it to finish, or cancel it: kontiki volume delete-snapshot %s %d", p.Name, o.Number)
		}
	}
	for w := range s.WorkloadsOf(p.Name) {
		if w.Status == StatusPreview && w.Live() && w.Serves(cmp.Or(r.Owner, r.Node)) && w.mountsAny(r.Volumes) {
			return errs.New(errs.Conflict, "preview #%d uses the volumes of project %q", w.Number, p.Name).
				WithHint("to remove the previews that share the project's volumes, redeploy it without `overlap: true`, then try again")
		}
	}
	return nil
}

// placePreviewRestore sets the node of a restore into a preview. It omits the volumes that the preview lacks.
func (s *State) placePreviewRestore(p *Project, r *Restore) error {
	workloads := s.RestoreWorkloads(p, r)
	r.Volumes = slices.DeleteFunc(slices.Clone(r.Volumes), func(name string) bool {
		return !slices.ContainsFunc(workloads, func(w *Deployment) bool { return w.mounts(previewVolumeName(r.Preview, name)) })
	})
	var nodes []string
	for _, w := range workloads {
		for _, node := range w.nodes() {
			nodes = with(nodes, node)
		}
	}
	switch len(nodes) {
	case 0:
		return errs.New(errs.NotFound, "project %q has no running preview #%d with its own copy of the selected volumes", p.Name, r.Preview).WithField("preview").
			WithHint("only previews of Compose applications have their own volumes; list previews with: kontiki previews %s", p.Name)
	case 1:
		r.Node = nodes[0]
		return s.checkReady(r.Node)
	}
	return errs.New(errs.Conflict, "the volumes of preview #%d are on several nodes: %s", r.Preview, strings.Join(nodes, ", ")).WithHint("restore one volume at a time with --volume")
}
