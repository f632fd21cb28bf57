package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Move is the part of a Restore that only a move has. A move is a restore on another node, from snapshots that the move
// creates itself. Restore.From and Restore.Owner are the source, Restore.Node the target, and Restore.Previous the snapshot that the target
// staged before Restore.Snapshot. It has these phases:
//
//	copying    the source creates a snapshot
//	verifying  the target stages it; both phases repeat if they took long
//	syncing    the source reads the volumes for the final snapshot
//	stopping   the services stop, and the source finishes that snapshot
//	writing    the target stages the difference and puts the data in place
//
// The source owns the volumes until the log entry that ends the last phase, so a move can fail in any phase.
type Move struct {
	First   uint64 `json:"first"` // number of the move's first snapshot
	Round   int    `json:"round"` // number of the current pass through copying and verifying, from 1
	RoundAt Time   `json:"round_at"`
	// Done is the number of bytes that have been copied in the current phase.
	Done int64 `json:"done,omitempty"`
	// FailedAt is when the move failed, from Level9 on.
	FailedAt Time `json:"-" cbor:"failed_at,omitempty" level:"9,optional"`
	// Adopted is set if one of the volumes was adopted after the move. It may have other data than the move's snapshots.
	Adopted bool `json:"-" cbor:"adopted,omitempty" level:"9,optional"`
	// Scheduled is set if the project had a snapshot schedule when the move completed. Retention then decides about the final snapshot.
	Scheduled bool `json:"-" cbor:"scheduled,omitempty" level:"9,optional"`
}

// The phases that only a move has.
const (
	RestoreCopying RestorePhase = "copying"
	RestoreSyncing RestorePhase = "syncing"
)

// SnapshotMove is the trigger of the snapshots that carry the data of a move.
const SnapshotMove SnapshotTrigger = "move"

// The final copy has to carry everything that was written during the last round. A round is therefore repeated, up to
// maxMoveRounds in total, if it took longer than shortMoveRound milliseconds.
const (
	maxMoveRounds  = 3
	shortMoveRound = 10_000
)

// Moving reports whether r is a move that is in progress. r may be nil.
func (r *Restore) Moving() bool { return r.Active() && r.Move != nil }

// moveHasStopped reports whether r is a move that has stopped the services.
func (r *Restore) moveHasStopped() bool {
	return r.Moving() && (r.Phase == RestoreStopping || r.Phase == RestoreWriting)
}

// InTransit reports whether a snapshot belongs to a move that is in progress. Only the move's target fetches it.
func (s *State) InTransit(v *VolumeSnapshot) bool {
	p := s.Project(v.Project)
	return p != nil && p.Restore.Moving() && v.Number >= p.Restore.Move.First
}

func (p *Project) movingError() error {
	return errs.New(errs.Conflict, "the volumes of project %q are being moved from node %s to node %s", p.Name, p.Restore.From, p.Restore.Node).
		WithHint("wait for the move to finish, or cancel it: kontiki volume move %s --cancel", p.Name)
}

// MoveStart starts to move volumes of a project to another node, together with the services that mount them.
type MoveStart struct {
	ID      string `cbor:"id"` // ULID, chosen by the proposer
	Project string `cbor:"project"`
	From    string `cbor:"from,omitempty"` // required if the selected volumes are on several nodes other than To
	To      string `cbor:"to,omitempty"`   // "" chooses a node
	// Service or Volume selects the volumes, with their group; see State.VolumeGroup. By default, all volumes are selected.
	Service string `cbor:"service,omitempty"`
	Volume  string `cbor:"volume,omitempty"`
}

// Kind implements Body.
func (MoveStart) Kind() Kind { return "volume.move" }

// MoveReport is a node's report about the current phase of a move: its progress, its success or its failure. The phases
// copying and stopping succeed with the report of their snapshot instead.
type MoveReport struct {
	Project  string       `cbor:"project"`
	ID       string       `cbor:"id"`
	Snapshot uint64       `cbor:"snapshot"` // tells the rounds apart
	Phase    RestorePhase `cbor:"phase"`
	Done     int64        `cbor:"done,omitempty"` // bytes copied so far
	Finished bool         `cbor:"finished,omitempty"`
	Error    string       `cbor:"error,omitempty"`
}

// Kind implements Body.
func (MoveReport) Kind() Kind { return "volume.move_report" }

// MoveReport returns a report about the current phase of the project's move, with no result.
func (p *Project) MoveReport() MoveReport {
	return MoveReport{Project: p.Name, ID: p.Restore.ID, Snapshot: p.Restore.Snapshot, Phase: p.Restore.Phase}
}

// MoveCancel cancels a project's move. The services run on the source again.
type MoveCancel struct {
	Project string `cbor:"project"`
}

// Kind implements Body.
func (MoveCancel) Kind() Kind { return "volume.move_cancel" }

func init() {
	registerAt(Level8, true, applyMoveStart, func(b MoveStart) string { return b.Project })
	registerAt(Level8, false, applyMoveReport, func(b MoveReport) string { return b.Project })
	registerAt(Level8, true, applyMoveCancel, func(b MoveCancel) string { return b.Project })
}

func (b MoveStart) changes(s *State) []string {
	r, err := s.PlanMove(b)
	if err != nil {
		return nil // applying the command reports the error
	}
	return []string{transition(strings.Join(r.Volumes, ", "), r.From, r.Node)}
}

// PlanMove returns the move that b would start. Its Services are those that the move would stop.
func (s *State) PlanMove(b MoveStart) (r Restore, err error) {
	p := s.Project(b.Project)
	if p == nil {
		return r, notFound("project", b.Project)
	}
	if err := cmp.Or(s.checkRestoreBlocks(p), p.checkNoFailover(), s.checkNoPreviewInProgress(p)); err != nil {
		return r, err
	}
	if s.backupBlocks(p) {
		return r, errs.New(errs.Conflict, "the volumes of project %q are being restored from a backup", p.Name).WithHint("follow the progress with: kontiki volume list %s", p.Name)
	}
	if _, err := s.operable(p); err != nil {
		return r, err
	}
	r = Restore{ID: b.ID, Phase: RestoreCopying}
	if r.From, r.Volumes, err = s.moveSource(p, b); err != nil {
		return r, err
	}
	if err := s.checkNotReplicated(p.Name, r.Volumes); err != nil {
		return r, err
	}
	for _, record := range p.Volumes {
		if record.Node == r.From && record.Missing != "" && slices.Contains(r.Volumes, record.Name) {
			return r, s.missingVolume(p.Name, record)
		}
	}
	for w := range s.WorkloadsOf(p.Name) {
		if w.Preview && (w.Live() || !w.Status.Terminal()) && w.mountsAny(r.Volumes) {
			return r, errs.New(errs.Conflict, "cannot move the volumes while preview #%d of project %q is using them", w.Number, p.Name).
				WithHint("to remove the previews that share the project's volumes, redeploy it without `overlap: true`, then try again")
		}
	}
	if err := s.checkReady(r.From); err != nil {
		return r, err
	}
	if err := s.checkMovable(p, r.Volumes); err != nil {
		return r, err
	}
	for _, w := range s.runningUsers(p, r.Volumes) {
		r.Services = with(r.Services, w.Service)
	}
	r.Node, err = s.moveTarget(p, r.Volumes, b.To)
	return r, err
}

// runningUsers returns the long-running workloads that mount one of the volumes and are not stopped.
func (s *State) runningUsers(p *Project, volumes []string) []*Deployment {
	return slices.DeleteFunc(s.volumeUsers(p, volumes), func(w *Deployment) bool { return !s.mustStop(w) })
}

// mustStop reports whether a live workload must be stopped to release its volumes. Starting a finished one would repeat its work.
func (s *State) mustStop(w *Deployment) bool {
	return !w.Stopped && !w.OneShot && !(w.Health.Finished() && s.Has(feature.CompletedWork))
}

// moveSource returns the node and the volumes that b selects.
func (s *State) moveSource(p *Project, b MoveStart) (from string, volumes []string, err error) {
	selected := func(name string) bool {
		return b.Volume == "" && s.GroupOfVolume(p.Name, name) == nil || name == b.Volume
	}
	if b.Service != "" {
		if b.Volume != "" {
			return "", nil, invalid("volume", "a service and a volume cannot both be selected").WithHint("select either a service or a volume")
		}
		live := s.ActiveOf(p)
		service, err := live.resolveService(b.Service)
		if err != nil {
			return "", nil, err
		}
		selected = s.Workload(live, service).mounts
	}
	var nodes []string
	for _, r := range p.Volumes {
		if selected(r.Name) && s.holdsCurrentData(p, r) && (b.From == "" || r.Node == b.From) {
			nodes = with(nodes, r.Node)
		}
	}
	switch sources := without(nodes, b.To); {
	case len(nodes) == 0:
		return "", nil, errs.New(errs.NotFound, "project %q has no matching volume", p.Name).WithHint("list its volumes: kontiki volume list %s", p.Name)
	case len(sources) == 0:
		return "", nil, errs.New(errs.Conflict, "the volumes are already on node %s", b.To).WithField("to").WithHint("choose another node; list them with: kontiki peers list")
	case len(sources) > 1:
		return "", nil, invalid("from", "the volumes are on several nodes: %s", strings.Join(sources, ", ")).WithHint("select the source node with --from")
	default:
		from = sources[0]
	}
	for _, r := range p.Volumes {
		if r.Node == from && selected(r.Name) && s.holdsCurrentData(p, r) {
			volumes = append(volumes, r.Name)
		}
	}
	return from, s.VolumeGroup(p, from, volumes), nil
}

// holdsCurrentData reports whether a deployment that mounts the volume would use this record, as opposed to the leftover of
// a former replica.
func (s *State) holdsCurrentData(p *Project, r VolumeRecord) bool {
	nodes := s.VolumeNodes(&Deployment{Project: p.Name, Spec: Spec{Container: Container{Volumes: []Volume{{Name: r.Name}}}}})
	return len(nodes) == 0 || slices.Contains(nodes, r.Node) || s.Has(feature.SplitVolumes) && len(nodesOf(p.Volumes, r.Name)) == 1
}

func applyMoveStart(t *tx, _ Command, b MoveStart) (any, error) {
	r, err := t.state().PlanMove(b)
	if err = cmp.Or(err, checkNewID(t.state(), b.ID)); err != nil {
		return nil, err
	}
	t.preemptRecovery(b.Project)
	t.claimVolumes(b.Project, r.Volumes, r.Node)
	for _, w := range t.state().runningUsers(t.state().Project(b.Project), r.Volumes) {
		t.orderOnce(&Repair{Kind: RepairFetchImage, Node: r.Node, Project: b.Project, Deployment: w.ID, Reason: "the service's volumes are being moved to this node"})
	}
	r.Owner, r.CreatedAt, r.Move = r.From, t.now, &Move{First: t.state().Project(b.Project).LastSnapshot + 1, Round: 1, RoundAt: t.now}
	t.snapshotForMove(b.Project, r, RestoreCopying)
	return nil, nil
}

func applyMoveReport(t *tx, _ Command, b MoveReport) (any, error) {
	if b.Done < 0 || len(b.Error) > MaxSnapshotError || !Printable(b.Error) {
		return nil, errs.New(errs.BadCommand, "invalid status report for a volume move")
	}
	p := t.state().Project(b.Project)
	if p == nil || !p.Restore.Moving() || p.Restore.ID != b.ID || p.Restore.Snapshot != b.Snapshot || p.Restore.Phase != b.Phase {
		return nil, errs.New(errs.StaleReport, "outdated report: the volume move of project %q is no longer in phase %q", clip(b.Project), clip(string(b.Phase)))
	}
	switch r, move := *p.Restore, *p.Restore.Move; {
	case b.Error != "":
		t.failMove(p.Name, b.Error)
	case b.Finished:
		t.advanceMove(p)
	default:
		r.Move, move.Done = &move, b.Done
		t.putRestore(p.Name, r)
	}
	return nil, nil
}

func applyMoveCancel(t *tx, cmd Command, b MoveCancel) (any, error) {
	p := t.state().Project(b.Project)
	switch {
	case p == nil:
		return nil, notFound("project", b.Project)
	case !p.Restore.Moving():
		return nil, errs.New(errs.Conflict, "project %q has no move in progress", p.Name).WithHint("see where the project's volumes are: kontiki volume list %s", p.Name)
	}
	t.failMove(p.Name, "canceled by "+cmd.Actor)
	return nil, nil
}

// checkMovable returns an error if a running service would leave data behind when it follows the volumes to another node.
func (s *State) checkMovable(p *Project, volumes []string) error {
	for _, w := range s.runningUsers(p, volumes) {
		if s.Has(feature.ReplacedData) && w.HasUnmanagedData() {
			return errs.New(errs.Conflict, "cannot move the volumes: %s also has data in a host path or driver volume, at %s", w.DisplayName(), join(w.UnmanagedPaths())).
				WithHint("run `%s`, copy that data to the other node, repeat this command, and start the service again", w.StopCommand())
		}
	}
	return nil
}
