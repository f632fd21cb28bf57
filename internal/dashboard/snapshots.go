package dashboard

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// volumesPage shows a project's volumes and snapshots.
type volumesPage struct {
	Project     string
	Volumes     []api.Volume
	Stale       []api.StaleVolume
	Snapshots   []fsm.VolumeSnapshot // newest first
	Restore     *fsm.Restore
	Move        *api.VolumeMove
	Failover    *fsm.Failover
	MaxLoss     fsm.Millis // 0 unless failover is automatic
	UploadError string     // why snapshots cannot be stored in S3
	Every       fsm.Millis // the snapshot interval, or 0
	ByDefault   bool       // whether that is the default schedule
	ToMove      *movePlan  // nil unless the form is open
	// ToRestore and ToDelete are the snapshot whose confirmation form is open.
	ToRestore, ToDelete *fsm.VolumeSnapshot
	RestoreVolume       string   // the volume that the restore form preselects; "" for all
	Passwords           []string // the variables that may not match the databases of ToRestore
	ConditionalDelete   bool     // see api.Snapshots
}

func volumesURL(v *request) string { return projectURL(v) + "/volumes" }

// volumeActions registers the volumes page and the forms that change volumes.
func (s *server) volumeActions() {
	s.pages.HandleFunc("GET /projects/{project}/volumes", s.page(projectVolumes))
	s.handleForm("POST /projects/{project}/volumes/accept-empty", acceptEmptyVolume)
	s.handleForm("POST /projects/{project}/volumes/adopt", adoptVolume)
	s.handleForm("POST /projects/{project}/volumes/accept-change", acceptVolumeChange)
	s.handleForm("POST /projects/{project}/volumes/delete-stale", deleteStaleVolume)
	s.handleForm("POST /projects/{project}/volumes/move", startMove)
	s.handleForm("POST /projects/{project}/volumes/move/cancel", cancelMove)
	s.trashActions()
	s.handleForm("POST /projects/{project}/snapshots", createSnapshot)
	s.handleForm("POST /projects/{project}/snapshots/{number}/delete", deleteSnapshot)
	s.handleForm("POST /projects/{project}/snapshots/{number}/restore", restoreSnapshot)
}

func projectVolumes(v *request) (view, error) {
	volumes, err := v.api.Volumes(v.Context(), v.project())
	if err != nil {
		return view{}, err
	}
	snapshots, err := v.api.Snapshots(v.Context(), v.project())
	if err != nil {
		return view{}, err
	}
	project, err := v.api.Project(v.Context(), v.project())
	if err != nil {
		return view{}, err
	}
	var live fsm.Deployment
	if project.Active != "" {
		if live, err = v.api.Deployment(v.Context(), project.Active); err != nil {
			return view{}, err
		}
	}
	slices.Reverse(snapshots.Items)
	p := &volumesPage{Project: v.project(), Volumes: volumes.Items, Stale: volumes.Stale, Snapshots: snapshots.Items, Restore: snapshots.Restore,
		Move: volumes.Move, Failover: project.Failover, MaxLoss: live.Spec.Failover.MaxLoss, UploadError: snapshots.UploadError,
		Every: snapshots.Every, ByDefault: snapshots.Default, ConditionalDelete: snapshots.ConditionalDelete, RestoreVolume: v.URL.Query().Get("volume")}
	if q := v.URL.Query(); q.Get("move") != "" {
		p.ToMove = v.planMove(q.Get("move"), q.Get("from"))
	}
	p.ToRestore, p.ToDelete = p.snapshot(v.URL.Query().Get("restore")), p.snapshot(v.URL.Query().Get("delete"))
	if p.ToRestore != nil {
		env, _ := v.api.Env(v.Context(), v.project()) // the form works without the warning
		p.Passwords = env.PasswordsSetSince(*p.ToRestore, "")
	}
	return view{name: "volumes", title: "Volumes of " + p.Project, data: p, events: projectEvents(p.Project), refresh: p.refresh()}, nil
}

// snapshot returns the snapshot with the given number, or nil.
func (p *volumesPage) snapshot(number string) *fsm.VolumeSnapshot {
	for i, s := range p.Snapshots {
		if strconv.FormatUint(s.Number, 10) == number {
			return &p.Snapshots[i]
		}
	}
	return nil
}

// MissingFor returns the missing volumes that ToRestore has. They have no data that a snapshot could keep.
func (p *volumesPage) MissingFor() []api.Volume {
	return slices.DeleteFunc(slices.Clone(p.Volumes), func(v api.Volume) bool { return v.Reason == "" || !slices.Contains(p.ToRestore.Volumes, v.Name) })
}

// ReplayFailed reports whether a WAL replay has left out commits that may have been archived.
func (*volumesPage) ReplayFailed(replays []fsm.Replay) bool {
	return slices.ContainsFunc(replays, func(r fsm.Replay) bool { return r.Error != "" })
}

// refresh returns the page's refresh interval. The page must poll, because the event stream reports only deployments.
func (p *volumesPage) refresh() time.Duration {
	if p.Restore.Active() || p.Move.Active() || p.Failover.Active() || slices.ContainsFunc(p.Snapshots, func(s fsm.VolumeSnapshot) bool { return s.Status == fsm.SnapshotPending }) {
		return 2 * time.Second
	}
	return 15 * time.Second
}

var restorePhases = []fsm.RestorePhase{fsm.RestoreVerifying, fsm.RestoreStopping, fsm.RestoreSnapshotting, fsm.RestoreWriting}

// RestorePercent returns the progress of the restore, by its phase.
func (p *volumesPage) RestorePercent() int {
	return 100 * (slices.Index(restorePhases, p.Restore.Phase) + 1) / (len(restorePhases) + 1)
}

func createSnapshot(v *request) (string, error) {
	return volumesURL(v), errOf(v.api.CreateSnapshot(v.Context(), v.project(), api.CreateSnapshot{}))
}

func deleteSnapshot(v *request) (string, error) {
	number, err := parseNumber("number", v.PathValue("number"))
	if err != nil {
		return "", err
	}
	index, err := parseNumber("create_index", cmp.Or(v.PostForm.Get("create_index"), "0"))
	if err != nil {
		return "", err
	}
	return volumesURL(v), v.api.DeleteSnapshotAsListed(v.Context(), v.project(), number, index)
}

func restoreSnapshot(v *request) (string, error) {
	number, err := parseNumber("number", v.PathValue("number"))
	if err != nil {
		return "", err
	}
	if shown := v.PostForm.Get("root"); shown != "" { // a project that has been created again uses the numbers again
		now, err := v.api.Snapshots(client.WithConsistentReads(v.Context()), v.project())
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(now.Items, func(s fsm.VolumeSnapshot) bool { return s.Number == number && s.Root != shown }) {
			return "", errs.New(errs.Conflict, "snapshot %d is no longer the one that was shown", number).WithHint("reload the page")
		}
	}
	in := api.RestoreSnapshot{Volume: v.PostForm.Get("volume"), Confirm: v.PostForm.Get("confirm")}
	return volumesURL(v), errOf(v.api.RestoreSnapshot(v.Context(), v.project(), number, in))
}
