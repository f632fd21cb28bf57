package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/fence"
	"kontiki/internal/member"
	"kontiki/pki"
)

// RecoverOptions configures a recovery.
type RecoverOptions struct {
	DataDir string // of a stopped node
	Start   string // the command that starts the node, for hints
	// KeepRunning keeps the other nodes that still run in the cluster.
	KeepRunning bool
	// MustKeep lists the nodes that the confirmed preview kept. The recovery is refused if it would remove one.
	MustKeep []string
}

// Recovery describes the cluster that can be recovered from one node's data.
type Recovery struct {
	Cluster  string   `json:"cluster"`
	Node     string   `json:"node"`
	Index    uint64   `json:"index"`          // index of the last log entry
	At       fsm.Time `json:"at"`             // time of the last log entry
	Projects int      `json:"projects"`       // number of projects in the recovered state
	Missing  []string `json:"missing"`        // digests of blobs that only the removed nodes had
	Kept     []string `json:"kept,omitempty"` // the other nodes that stay in the cluster
	// LostSnapshots is the number of volume snapshots that only the removed nodes have.
	LostSnapshots int `json:"lost_snapshots,omitempty"`
	// S3 is set if snapshots are copied to S3, which may then have newer ones than the recovered state.
	S3 bool `json:"s3,omitempty"`
	// FormerGeneration is the generation of snapshots that a recent recovery or restore has left. After this one, an import skips it by default.
	FormerGeneration string `json:"former_generation,omitempty"`
	// Databases lists the projects whose replicated database loses members, but keeps one that has its data.
	Databases []string `json:"databases,omitempty"`
	Leave     []string `json:"leave"` // nodes that the recovery removes and then rejects
	// Volumes lists the volumes with data on the removed nodes. The projects that own these volumes stay stopped until an
	// operator restores the data or accepts empty volumes.
	Volumes []LostVolumes `json:"volumes"`
	// Stale and Trash list the stale volumes and the trash entries that are lost with the removed nodes. A trash entry's snapshot may remain.
	Stale []LostVolumes `json:"stale_volumes,omitempty"`
	Trash []LostVolumes `json:"trash,omitempty"`
	// Unmanaged lists the services with data in a host path or driver volume on the removed nodes. The recovery stops them.
	Unmanaged []UnmanagedService `json:"unmanaged,omitempty"`
	// Warnings describes the deployments in progress that the recovery cancels.
	Warnings []string `json:"warnings,omitempty"`
	// Running lists the other nodes that are still running, without a quorum.
	Running []member.Survivor `json:"running"`
	Copy    string            `json:"copy_path"` // path of the copy of the original log; "" before the recovery
}

// LostVolumes lists a project's volumes with data on a node that a recovery or restore removes.
type LostVolumes struct {
	Project string   `json:"project"`
	Node    string   `json:"node"`
	Names   []string `json:"names"`
}

// PreviewRecovery reports what Recover would do with a stopped node's data, without changing the data. It queries the other
// nodes, and fails with errs.Conflict if the cluster has not lost its quorum.
func PreviewRecovery(ctx context.Context, o RecoverOptions) (Recovery, error) {
	r, _, err := previewRecovery(ctx, o)
	return r, err
}

func previewRecovery(ctx context.Context, o RecoverOptions) (r Recovery, lc localClient, err error) {
	if lc, err = newLocalClient(o.DataDir); err != nil {
		return r, lc, err
	}
	defer lc.HTTP.CloseIdleConnections()
	dir, id := lc.cfg.path("raft"), lc.id
	if resync, err := cluster.ResyncPending(dir); err != nil {
		return r, lc, err
	} else if resync {
		return r, lc, errs.New(errs.Conflict, "the state of node %q differs from that of the other nodes and has not been resynced", id.NodeID).
			WithHint("recover the cluster on another node, or restore it from a backup: kontiki restore")
	}
	machine := fsm.New()
	log, err := cluster.Inspect(cluster.Config{NodeID: id.NodeID, ClusterID: id.ClusterID, Dir: dir, Expect: true, Machine: machine, Logger: lc.cfg.Logger})
	if err != nil {
		return r, lc, err
	}
	s := machine.State()
	switch n := s.Node(id.NodeID); {
	case n == nil:
		return r, lc, errs.New(errs.RemovedPeer, "node %q is no longer a member of its cluster", id.NodeID).WithHint("recover the cluster on a node that is still a member")
	case n.State == fsm.NodeLeaving: // a node that is being removed cannot become the cluster's only member
		return r, lc, errs.New(errs.Conflict, "node %q was being removed from its cluster", id.NodeID).WithHint("recover the cluster on another node, or restore it from a backup: kontiki restore")
	}
	running, err := member.Survivors(ctx, lc.Client, id.NodeID, s)
	if err == nil {
		err = member.CheckQuorumLost(id.NodeID, log.Members, running, o.Start)
	}
	var kept []string
	if err == nil && o.KeepRunning {
		kept, err = member.Followers(ctx, lc.Client, s, log, running)
	}
	if i := slices.IndexFunc(o.MustKeep, func(n string) bool { return !slices.Contains(kept, n) }); err == nil && i >= 0 {
		err = errs.New(errs.Conflict, "node %q no longer responds, so the recovery would remove it; nothing was changed", o.MustKeep[i]).
			WithHint("check that node, then run the command again")
	}
	r = describeRecovery(s, id.NodeID, kept...)
	r.Cluster, r.Index, r.Running = id.ClusterID, log.Last, running
	return r, lc, err
}

// describeRecovery summarises the data that survives on this node and the kept ones, and the data that is lost with the others.
func describeRecovery(s *fsm.State, self string, kept ...string) Recovery {
	r := Recovery{Node: self, Kept: kept, At: s.LogTime, Missing: []string{}, Leave: []string{}, Volumes: []LostVolumes{}}
	r.S3 = s.Settings().SnapshotsTo != ""
	if c := s.Cluster(); c != nil && c.Generation > s.LogTime.Std().UTC().AddDate(0, 0, -7).Format(fsm.GenerationTime) {
		r.FormerGeneration = c.FormerGeneration
	}
	stays := func(node string) bool { return node == self || slices.Contains(kept, node) }
	lost := func(holders []string) bool { return len(holders) > 0 && !slices.ContainsFunc(holders, stays) }
	for b := range s.Blobs() {
		if lost(b.Nodes) {
			r.Missing = append(r.Missing, b.Digest)
		}
	}
	for _, v := range s.VolumeSnapshots("") {
		if !s.SafeInS3(v) && lost(v.Copies) {
			r.LostSnapshots++
		}
	}
	for n := range s.Nodes() {
		if !stays(n.ID) {
			r.Leave = append(r.Leave, n.ID)
		}
	}
	if len(r.Leave) > 0 {
		r.Warnings = migrationWarnings(s)
	}
	for p := range s.Projects("") {
		r.Projects++
		replicated := map[string]bool{} // volumes with a copy that stays
		for g := range s.DatabaseGroupsOf(p.Name) {
			replicated[g.Volume] = slices.ContainsFunc(s.Copies(g), func(m fsm.DatabaseMember) bool { return stays(m.Node) })
			if replicated[g.Volume] && slices.ContainsFunc(g.Members, func(m fsm.DatabaseMember) bool { return !stays(m.Node) }) {
				r.Databases = append(r.Databases, p.Name)
			}
		}
		for _, removed := range r.Leave {
			names := s.VolumesOn(removed, p)
			for _, v := range s.CurrentVolumes(p) { // also those that no deployment mounts
				if v.Node == removed && v.Missing == "" && !slices.Contains(names, v.Name) {
					names = append(names, v.Name)
				}
			}
			if names = slices.DeleteFunc(names, func(name string) bool { return replicated[name] }); len(names) > 0 {
				r.Volumes = append(r.Volumes, LostVolumes{p.Name, removed, names})
			}
		}
		for _, v := range p.StaleVolumes {
			if !stays(v.Node) && !v.Deleting {
				r.Stale = append(r.Stale, LostVolumes{p.Name, v.Node, []string{v.Name}})
			}
		}
	}
	for _, e := range s.TrashLosses(stays) {
		r.Trash = append(r.Trash, LostVolumes{e.Project, e.Node, []string{e.Name}})
	}
	r.Unmanaged = unmanagedServices(s, append([]string{self}, kept...)...)
	r.Databases = slices.Compact(r.Databases)
	return r
}

// Recover makes a node its cluster's only voter after the quorum is permanently lost. It does not start the node, which then
// adds the kept nodes to its Raft group like new ones. It copies the log first, and repeats the checks of PreviewRecovery, because
// other nodes may have been started since. Once it has begun to change the log, it finishes even if ctx is cancelled.
func Recover(ctx context.Context, o RecoverOptions) (Recovery, error) {
	r, lc, err := previewRecovery(ctx, o)
	if err != nil {
		return r, err
	}
	cfg, id := lc.cfg, lc.id
	bundle, err := pki.Load(cfg.path("tls"))
	if err != nil {
		return r, fmt.Errorf("failed to load the node's keys: %w", err)
	}
	if err := fault.Point("recover.copy.before"); err != nil {
		return r, err
	}
	if r.Copy, err = copyLog(cfg); err != nil {
		return r, err
	}
	if err := fault.Point("recover.copy.after"); err != nil {
		return r, err
	}
	if err := ctx.Err(); err != nil {
		return r, fmt.Errorf("the recovery was interrupted, and nothing was changed: %w", err)
	}
	ctx = context.WithoutCancel(ctx) // stopping halfway would leave a single voter that does not fence the former cluster
	if err := disk.Replace(cfg.path(recoveryPending), nil); err != nil {
		return r, err
	}
	if err := cluster.Recover(cluster.Config{NodeID: id.NodeID, ClusterID: id.ClusterID, Dir: cfg.path("raft"), Expect: true, Machine: fsm.New(), Logger: cfg.Logger}, id.clusterAddr()); err != nil {
		return r, err
	}
	if err := fault.Point("recover.alone"); err != nil {
		return r, err
	}
	machine := fsm.New()
	err = withSingleVoter(ctx, cfg, id, bundle, machine, restoreTimeout, func(ctx context.Context, c *cluster.Cluster) error {
		if _, err := c.ReadIndex(ctx); err != nil {
			return err
		}
		if err := fence.RecordRecovery(cfg.DataDir, machine.State(), id.NodeID, bundle.Authorities()[0].Fingerprint(), r.Kept...); err != nil {
			return err
		}
		if _, err := stopUnmanagedServices(ctx, c.Propose, machine.State, id.NodeID, r.Kept...); err != nil {
			return err
		}
		return proposeAll(ctx, c.Propose, id, recoveryCommands(machine.State(), id.NodeID, r.Kept...))
	})
	if err != nil {
		return r, err
	}
	return r, errors.Join(os.Remove(cfg.path(recoveryPending)), disk.SyncDir(cfg.DataDir))
}

// recoveryPending is the file that exists while the node may be its own only voter, without having removed and fenced the others.
const recoveryPending = "recovery-pending"

// checkRecovered returns an error if a recovery was interrupted. The node would lead a second cluster beside the former one.
func checkRecovered(cfg Config, id Identity) error {
	_, err := os.Stat(cfg.path(recoveryPending))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	log, err := cluster.Inspect(cluster.Config{NodeID: id.NodeID, ClusterID: id.ClusterID, Dir: cfg.path("raft"), Expect: true, Machine: fsm.New(), Logger: cfg.Logger})
	if err == nil && len(log.Members) > 1 { // the recovery had not changed the log yet
		return os.Remove(cfg.path(recoveryPending))
	}
	return errs.New(errs.Conflict, "the node cannot start, because kontiki recover was interrupted").WithHint("stop the service, and run it again: kontiki recover --data %s", cfg.DataDir)
}

// recoveryCommands returns the commands that remove all nodes but the recovered one and the kept ones. The removed nodes may return as a majority
// and continue as the former cluster. The recovered cluster therefore marks the existing backups as belonging to the former
// cluster and does not delete them, as after a restore.
func recoveryCommands(s *fsm.State, id string, kept ...string) (out []fsm.Body) {
	leave := removeOtherNodes(s, "the cluster permanently lost its quorum", append([]string{id}, kept...)...)
	if len(leave) > 0 && s.Has(feature.Backups) {
		out = append(out, fsm.BackupDisown{})
	}
	if c := s.Cluster(); len(leave) > 0 && c != nil && c.Generation != "" {
		out = append(out, fsm.SnapshotsDisown{})
	}
	// Of two eligible members, one would know of any promotion in the lost part of the log.
	for g := range s.DatabaseGroups() {
		if len(leave) > 0 && len(slices.DeleteFunc(slices.Clone(g.Members), func(m fsm.DatabaseMember) bool {
			return m.State != fsm.MemberEligible || m.Node != id && !slices.Contains(kept, m.Node)
		})) < 2 {
			out = append(out, fsm.DatabaseDistrust{Group: g.Ref()})
		}
	}
	if len(leave) > 0 && s.HasJobs() {
		out = append(out, fsm.JobsReset{})
	}
	if len(leave) > 0 {
		out = append(out, cancelMigrations(s)...)
	}
	if !s.Has(feature.VolumeRecords) && len(describeRecovery(s, id).Volumes) > 0 {
		// Raise the cluster to level 8 before the other nodes are removed, so that their volumes are recorded.
		// Otherwise the services that use those volumes would start with empty ones.
		out = append(out, fsm.ClusterLevel{Level: fsm.Level8})
	}
	return append(out, leave...)
}

// copyLog copies the Raft log and its snapshots into a private directory. It leaves no partial copy.
func copyLog(cfg Config) (dir string, err error) {
	dir = cfg.path("before-recovery-" + time.Now().UTC().Format("20060102T150405.000Z"))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", disk.Error(err, "copy the Raft log")
	}
	if err = os.CopyFS(filepath.Join(dir, "raft"), os.DirFS(cfg.path("raft"))); err == nil {
		err = disk.SyncFileSystem(dir)
	}
	if err != nil {
		return "", errors.Join(disk.Error(err, "copy the Raft log"), os.RemoveAll(dir))
	}
	return dir, nil
}
