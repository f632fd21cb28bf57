package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
)

// SnapshotHook is a command that writes a dump to a volume before each snapshot. It runs in the service that mounts that volume
// for writing. That service is not paused, so its other writable volumes cannot be copied consistently, and are omitted.
type SnapshotHook struct {
	Command []string `json:"command"`
	Volume  string   `json:"volume"`
	Timeout Millis   `json:"timeout,omitempty"` // 0 for the default
}

const (
	defaultHookTimeout = Millis(10 * 60_000)
	maxHookTimeout     = 24 * hour
	maxHookCommand     = 4096 // bytes; each snapshot stores its hook
)

// TimeLimit returns how long the command may run.
func (h *SnapshotHook) TimeLimit() Millis { return cmp.Or(h.Timeout, defaultHookTimeout) }

func (h *SnapshotHook) validate() error {
	if h == nil {
		return nil
	}
	switch command := strings.Join(h.Command, " "); {
	case len(h.Command) == 0 || h.Command[0] == "":
		return invalid("snapshots.hook.command", "the snapshot hook has no command").WithHint("set a command, such as: pg_dump -U postgres -f /dumps/db.sql")
	case len(command) > maxHookCommand || strings.ContainsRune(command, 0):
		return invalid("snapshots.hook.command", "the snapshot hook's command is too long or contains a NUL byte").WithHint("use at most %d bytes, or run a script", maxHookCommand)
	case CheckVolumeName(h.Volume) != nil:
		return invalid("snapshots.hook.volume", "invalid snapshot hook volume %q", clip(h.Volume)).WithHint("set the name of the volume that the command writes its dump to")
	case h.Timeout < 0 || h.Timeout > maxHookTimeout:
		return invalid("snapshots.hook.timeout", "invalid snapshot hook timeout %s", h.Timeout.Std()).WithHint("use a duration of up to 24h")
	}
	return nil
}

func (s Spec) writesTo(volume string) bool {
	return slices.ContainsFunc(s.Container.Volumes, func(v Volume) bool { return v.Name == volume && !v.ReadOnly })
}

// checkSnapshotHook returns an error unless it is clear which of a deployment's services runs its hook.
func (d *Deployment) checkSnapshotHook(services []Service) *errs.Error {
	h := d.Spec.Snapshots.Hook
	if h == nil || d.Preview {
		return nil
	}
	var writers []string
	for _, s := range services {
		if !s.OneShot && s.Spec.writesTo(h.Volume) {
			writers = append(writers, s.Name)
		}
	}
	switch len(writers) {
	case 0:
		return invalid("snapshots.hook.volume", "no service mounts the snapshot hook's volume %q for writing", h.Volume).
			WithHint("mount it in the service that runs the hook, such as %s:/dumps", h.Volume)
	case 1:
		return nil
	}
	return invalid("snapshots.hook.volume", "several services mount the snapshot hook's volume %q for writing: %s", h.Volume, strings.Join(writers, ", ")).
		WithHint("mount the volume read-only in every service except the one that runs the hook")
}

// CurrentHookWorkload returns the workload that runs a snapshot's hook on a node now, or nil. One that is not live yet must use the volumes
// that the dump stands for, or the snapshot would have a dump of other data instead of them.
func (s *State) CurrentHookWorkload(p *Project, v *VolumeSnapshot, node string) *Deployment {
	for _, w := range s.WorkloadsOn(p, node) {
		unused := func(volume string) bool { return !w.Spec.writesTo(volume) }
		if w.Spec.writesTo(v.Hook.Volume) && (w.Live() || !slices.ContainsFunc(v.Omitted, unused)) {
			return w
		}
	}
	return nil
}

// HookWorkload returns the live workload that runs a hook on a node, or nil.
func (s *State) HookWorkload(p *Project, h *SnapshotHook, node string) *Deployment {
	for _, w := range s.ActiveWorkloads(p) {
		if !w.OneShot && !w.Stopped && w.Serves(node) && w.Spec.writesTo(h.Volume) {
			return w
		}
	}
	return nil
}

// withHook returns v with the given hook, which may be nil, and without the volumes that the hook replaces. It returns v unchanged
// if the hook's service does not run on v's node, or does not mount the hook's volume yet.
func (s *State) withHook(v VolumeSnapshot, h *SnapshotHook) VolumeSnapshot {
	if h == nil || !slices.Contains(v.Volumes, h.Volume) {
		return v
	}
	w, all := s.HookWorkload(s.Project(v.Project), h, v.Node), v.Volumes
	if w == nil {
		return v
	}
	v.Hook, v.Volumes = h, nil
	for _, name := range all {
		if name != h.Volume && w.Spec.writesTo(name) {
			v.Omitted = append(v.Omitted, name)
		} else {
			v.Volumes = append(v.Volumes, name)
		}
	}
	return v
}

// PausedVolumes returns the volumes whose containers are paused for the snapshot.
func (v *VolumeSnapshot) PausedVolumes() []string {
	if v.Hook == nil {
		return v.Volumes
	}
	return without(v.Volumes, v.Hook.Volume)
}
