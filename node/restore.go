package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/blob"
	"kontiki/internal/member"
	"kontiki/internal/volume/remote/layout"
	"kontiki/pki"
)

// RestoreOptions configures the first node of a cluster that is restored from a backup.
type RestoreOptions struct {
	Config
	NodeID string
	Open   func() (io.ReadCloser, error) // opens the backup file, which is read twice
	With   backup.Openers
	// NoSnapshots skips the import of the snapshots in S3, and Generation selects them; see api.ImportSnapshots.
	NoSnapshots bool
	Generation  string
	// S3AccessKey and S3Secret, if set, replace the key of the backup_credential before that import.
	S3AccessKey, S3Secret string
	// Drill, if not nil, makes the cluster a copy that runs beside the original; see drillCommands. It is called with the s3:// URL of the
	// directory to which the copy writes its snapshots, or "".
	Drill func(snapshots string)
	// Imported, if not nil, is called with the result of that import.
	Imported func(api.ImportedSnapshots)
	// Stopped, if not nil, is called with the services that are stopped because no backup has their data.
	Stopped func([]UnmanagedService)
	// Missing, if not nil, is called with the volumes in use that neither the backup nor an imported snapshot restores.
	Missing func([]LostVolumes)
	// Warn, if not nil, is called before anything is written if the disk may be too small to unpack the volumes, and for each deployment that is cancelled.
	Warn func(message string)

	// Accept, if not nil, is called with the cluster's ID once the backup is verified. Nothing is written if it returns an error.
	Accept func(cluster string) error

	// Tests set these to replace disk.Space and disk.MayCompress.
	space       func(dir string) (free, total int64, err error)
	mayCompress func(dir string) bool
}

// restoreTimeout is the timeout for committing the first log entries of a restored cluster, which includes listing its snapshots and WAL in S3.
const restoreTimeout = 6 * time.Hour

// Restore creates a single-node cluster from a backup in an empty data directory. It does not start the node. It
// verifies the whole file before it writes anything. The cluster keeps its ID, CA, tokens and secrets; its former nodes
// are removed and rejected.
func Restore(ctx context.Context, o RestoreOptions) (backup.Manifest, error) {
	o.Config = o.Config.withDefaults()
	if err := errors.Join(o.Config.validate(), fsm.CheckName("node", o.NodeID)); err != nil {
		return backup.Manifest{}, errs.From(err)
	}
	if err := checkEmpty(o.DataDir); err != nil { // fail early, before reading the whole file
		return backup.Manifest{}, err
	}
	if o.space == nil {
		o.space, o.mayCompress = disk.Space, disk.MayCompress
	}
	m, err := o.read(o.dryRun)
	if err == nil && o.Accept != nil {
		err = o.Accept(m.Cluster)
	}
	if err != nil {
		return m, err
	}
	if err := createDataDir(o.DataDir); err != nil {
		return m, err
	}
	if err := o.restore(ctx, m); err != nil {
		clearDataDir(o.DataDir)
		return m, err
	}
	return m, nil
}

func (o RestoreOptions) read(with func(io.Reader) (backup.Manifest, error)) (backup.Manifest, error) {
	f, err := o.Open()
	if err != nil {
		return backup.Manifest{}, errs.New(errs.Invalid, "failed to read the backup: %w", err).WithHint("use a local file created by kontiki backup; download a backup in a bucket first")
	}
	defer f.Close()
	return with(f)
}

func (o RestoreOptions) restore(ctx context.Context, m backup.Manifest) error {
	if err := fault.Point("restore.before"); err != nil {
		return err
	}
	store, err := blob.Open(o.path("blobs"))
	if err != nil {
		return fmt.Errorf("failed to create the blob store: %w", err)
	}
	store.EnableChunking(func() bool { return m.Level.Has(feature.ChunkedBlobs) })
	var bundle *pki.Bundle
	var id Identity
	write := backup.Visitor{
		Keys: func(k backup.Keys) (err error) {
			if bundle, err = o.saveCredentials(k); err != nil {
				return err
			}
			id = identityOf(o.Config, bundle.ClusterID(), o.NodeID, bundle.CA.Fingerprint())
			return claimLog(o.path("raft"), id)
		},
		State: func(r io.Reader) error {
			return cluster.Seed(cluster.Config{NodeID: o.NodeID, ClusterID: id.ClusterID, Dir: o.path("raft"), Machine: fsm.New(), Logger: o.Logger}, id.clusterAddr(), m.Index, m.Term, r)
		},
		Blob: func(b backup.Blob, r io.Reader) error {
			_, err := store.PutExpect(ctx, b.Digest, b.Size, r)
			return err
		},
		Data: func(d backup.VolumeData, r io.Reader) error {
			kept, err := blob.Open(o.path(stagingDir))
			if err == nil {
				_, err = kept.PutExpect(ctx, d.Digest, d.Size, r)
			}
			return err
		},
	}
	if _, err := o.read(func(r io.Reader) (backup.Manifest, error) { return backup.Read(r, o.With, write) }); err != nil {
		return err
	}
	machine := fsm.New()
	err = withSingleVoter(ctx, o.Config, id, bundle, machine, restoreTimeout, func(ctx context.Context, c *cluster.Cluster) error {
		if _, err := c.ReadIndex(ctx); err != nil { // wait until the node is the leader and has applied the whole log
			return err
		}
		for _, warning := range migrationWarnings(machine.State()) {
			if o.Warn != nil {
				o.Warn(warning)
			}
		}
		stopped, err := commitRestore(ctx, c.Propose, machine.State, id, m)
		if err != nil {
			return fmt.Errorf("failed to write the first log entries: %w", err)
		}
		if o.Stopped != nil {
			o.Stopped(stopped)
		}
		if o.Drill != nil {
			if err := proposeAll(ctx, c.Propose, id, drillCommands(machine.State())); err != nil {
				return fmt.Errorf("failed to disconnect the drill from outside services: %w", err)
			}
			o.Drill(layout.OwnGeneration(machine.State()))
		}
		return o.importSnapshots(ctx, c, machine, id, bundle, m)
	})
	if err != nil {
		return err
	}
	if o.Missing != nil {
		o.Missing(volumesWithoutSource(machine.State()))
	}
	id.Started = true
	if err := o.saveSettings(); err != nil {
		return err
	}
	return cmp.Or(id.save(o.DataDir), fault.Point("restore.after"))
}

// volumesWithoutSource returns the missing volumes in use that nothing is going to restore.
func volumesWithoutSource(s *fsm.State) (out []LostVolumes) {
	for p := range s.Projects("") {
		for _, r := range p.Volumes {
			if r.Missing == "" || p.Restoring(r) || p.RecoverySnapshot(r) != 0 || !s.VolumeInUse(p.Name, r.Name) {
				continue
			}
			i := slices.IndexFunc(out, func(v LostVolumes) bool { return v.Project == p.Name && v.Node == r.Node })
			if i < 0 {
				i, out = len(out), append(out, LostVolumes{Project: p.Name, Node: r.Node})
			}
			out[i].Names = append(out[i].Names, r.Name)
		}
	}
	return out
}

// issue creates this node's certificate with the backup's CA.
func (o RestoreOptions) issue(k backup.Keys) (*pki.Bundle, error) {
	all, err := pki.ParseAuthorities(k.CACert, k.CAKey)
	if err != nil {
		return nil, fmt.Errorf("failed to read the cluster's CA: %w", err)
	}
	bundle, err := pki.Issue(all, o.NodeID, hosts(o.Config))
	if err != nil {
		return nil, fmt.Errorf("failed to create the node's certificate: %w", err)
	}
	return bundle, nil
}

// saveCredentials saves this node's certificate and the backup's keys.
func (o RestoreOptions) saveCredentials(k backup.Keys) (*pki.Bundle, error) {
	bundle, err := o.issue(k)
	if err != nil {
		return nil, err
	}
	if err := bundle.Save(o.path("tls")); err != nil {
		return nil, err
	}
	return bundle, saveKeys(o.path(secretsDir), k.Secrets)
}

// commitRestore turns a backup's state into that of a cluster with only this node. It returns the services that it stopped.
func commitRestore(ctx context.Context, propose proposeFunc, state func() *fsm.State, id Identity, m backup.Manifest) ([]UnmanagedService, error) {
	stopped, err := stopUnmanagedServices(ctx, propose, state, id.NodeID)
	if err != nil {
		return nil, err
	}
	return stopped, proposeAll(ctx, propose, id, restoreCommands(state(), id, m))
}

// restoreCommands returns the commands that make this node the only member: the node joins, and all other nodes are marked
// as lost and removed. The node first joins under a placeholder address, because its real address may still be recorded for
// a former node.
func restoreCommands(s *fsm.State, id Identity, m backup.Manifest) []fsm.Body {
	token := rand.Text()
	expires := max(fsm.Now(), s.LogTime) + fsm.Time(restoreTimeout.Milliseconds())
	first := id.node("")
	first.ClusterAddr, first.Incarnation = "restored.invalid:1", first.Incarnation+"-restored"
	out := []fsm.Body{fsm.JoinTokenCreate{ID: member.JoinTokenID(token), ExpiresAt: expires}, fsm.NodeJoin{TokenID: member.JoinTokenID(token), Node: first}}
	if s.Has(feature.Backups) {
		out = append(out, fsm.BackupDisown{}) // the original cluster may still be running and need its backups
	}
	if c := s.Cluster(); c != nil && c.Generation != "" {
		out = append(out, fsm.SnapshotsDisown{})
	}
	if s.HasJobs() {
		out = append(out, fsm.JobsReset{})
	}
	out = append(out, cancelMigrations(s)...)
	outdated := 0 // copies that former replicas have left
	for p := range s.Projects("") {
		outdated += len(s.Volumes(p)) - len(s.CurrentVolumes(p))
	}
	if !s.Has(feature.Recovery) && (len(m.Volumes)+len(m.Data)+len(m.StoredImages())+outdated > 0 || s.Settings().SnapshotsTo != "") {
		// Raise the level before the old nodes are removed, so that their volumes are recorded. From level 9 on, each volume
		// is restored separately from its newest data. S3 may also have snapshots from after an upgrade.
		out = append(out, fsm.ClusterLevel{Level: fsm.Level9})
	}
	for _, b := range m.Blobs {
		out = append(out, fsm.BlobHeld{Digest: b.Digest, Size: b.Size, Node: id.NodeID})
	}
	for _, image := range m.StoredImages() {
		out = append(out, image)
	}
	out = append(out, removeOtherNodes(s, "the cluster was restored from a backup", id.NodeID)...)
	out = append(out, stagingCommands(id.NodeID, m.Data)...) // only now are the volumes missing
	return append(out, fsm.NodeJoin{TokenID: member.JoinTokenID(token), Node: id.node("")})
}

// removeOtherNodes returns the commands that remove every node except the given ones.
func removeOtherNodes(s *fsm.State, reason string, keep ...string) (out []fsm.Body) {
	for n := range s.Nodes() {
		switch {
		case slices.Contains(keep, n.ID):
		case n.State == fsm.NodeLeaving:
			out = append(out, fsm.NodeLeft{ID: n.ID})
		default:
			out = append(out, fsm.NodeStatus{ID: n.ID, State: fsm.NodeLost, Reason: reason}, fsm.NodeRemove{ID: n.ID})
		}
	}
	return out
}

// stagingCommands returns the commands that record which volume data is staged on a restored cluster's first node.
func stagingCommands(holder string, data []backup.VolumeData) (out []fsm.Body) {
	for _, d := range data {
		kept := fsm.KeptVolumes{Digest: d.Digest, Size: d.Size, Names: d.Names, From: d.Node, Holder: holder, ReadAt: d.ReadAt}
		if last := len(out) - 1; last >= 0 && out[last].(fsm.VolumesKeep).Project == d.Project {
			out[last] = fsm.VolumesKeep{Project: d.Project, Kept: append(out[last].(fsm.VolumesKeep).Kept, kept)}
			continue
		}
		out = append(out, fsm.VolumesKeep{Project: d.Project, Kept: []fsm.KeptVolumes{kept}})
	}
	return out
}
