// Package create collects the state, keys, blobs and volume data of a cluster and writes them as a backup, on request or
// for the schedule.
package create

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/feature"
	"kontiki/internal/blob"
	"kontiki/internal/reconcile"
	"kontiki/internal/secret/credential"
	"kontiki/pki"
)

// Secrets provides the encryption keys and decrypts the credentials that a backup needs.
type Secrets interface {
	// Needed returns the keys that the values in the state are encrypted with, by ID.
	Needed(ctx context.Context, s *fsm.State) (map[string][]byte, error)
	Credential(ctx context.Context, name string) (credential.Credential, error)
}

// Blobs pins blobs for the duration of a backup; see replicate.Store.
type Blobs interface {
	Hold() (*blob.Hold, error)
	Pin(ctx context.Context, hold *blob.Hold, digest string, progress func()) (blob.Ref, error)
}

// Creator creates backups on one node. All fields are required. It is safe for concurrent use.
type Creator struct {
	Node    string // this node's ID
	Version string // this node's Kontiki version
	Replica *fsm.FSM
	// CatchUp returns once everything committed before the call has been applied to Replica.
	CatchUp func(ctx context.Context) error
	Term    func() uint64 // the current Raft term
	Bundle  func() *pki.Bundle
	Secrets Secrets
	Blobs   Blobs
	Volumes Volumes
	Images  Images
}

// Backup prepares a backup that includes every change acknowledged before the call, and returns the function that
// writes the backup. Nothing is written during preparation, so errors and missing content can be reported before any
// output. The prepared content is released when write returns, or when ctx ends before write is called.
func (c *Creator) Backup(ctx context.Context, in api.Backup) (write func(io.Writer) error, omitted string, err error) {
	p, err := c.prepare(ctx, in, false, func() {})
	if err != nil {
		return nil, "", err
	}
	if p.Incomplete() && !in.AllowIncomplete {
		return nil, "", errs.Join(api.IncompleteBackup(DescribeMissing(p.Manifest)), p.release())
	}
	keep := context.AfterFunc(ctx, func() { _ = p.release() }) // after a failure, the next start removes the files
	return func(w io.Writer) error {
		if !keep() {
			return ctx.Err()
		}
		return errors.Join(p.write(w), p.release())
	}, DescribeMissing(p.Manifest), nil
}

// prepared is a backup that is ready to be written. Its blobs are pinned until release is called.
type prepared struct {
	backup.Content
	state   *fsm.State
	to      backup.Recipients
	release func() error
}

func (p *prepared) write(w io.Writer) error {
	if err := fault.Point("backup.write.before"); err != nil {
		return err
	}
	if err := backup.Write(w, p.to, p.Content); err != nil {
		return err
	}
	return fault.Point("backup.write.after")
}

// size returns the approximate size of the backup in bytes.
func (p *prepared) size() int64 {
	size := p.StateSize
	for _, b := range p.Blobs {
		size += b.Size
	}
	for _, d := range p.Data {
		size += d.Size
	}
	return size
}

// prepare collects the content of a backup. It calls progress as the work advances. If lastResort is set, it omits the volumes that
// do not fit on this node.
func (c *Creator) prepare(ctx context.Context, in api.Backup, lastResort bool, progress func(), except ...string) (*prepared, error) {
	p, err := c.collect(ctx, in, lastResort, progress, except)
	if err != nil || !c.missedPrimary(ctx, p) {
		return p, err
	}
	if err := p.release(); err != nil {
		return nil, err
	}
	return c.collect(ctx, in, lastResort, progress, except)
}

// missedPrimary reports whether a backup lacks data of a project whose database has changed its primary meanwhile. The new primary cannot
// be read instead, because the backup's state has the volume on the former one's node.
func (c *Creator) missedPrimary(ctx context.Context, p *prepared) bool {
	if len(p.DataMissing) == 0 || c.CatchUp(ctx) != nil {
		return false
	}
	for project := range p.state.Projects("") {
		for old := range p.state.DatabaseGroupsOf(project.Name) {
			now := c.Replica.State().DatabaseGroup(old.Project, old.Service)
			lacks := func(entry string) bool { return strings.HasPrefix(entry, missingEntry(old.Project, old.PrimaryNode())) }
			if now != nil && (now.Ref() != old.Ref() || now.Primary != old.Primary) && slices.ContainsFunc(p.DataMissing, lacks) {
				return true
			}
		}
	}
	return false
}

// collect is one attempt of prepare.
func (c *Creator) collect(ctx context.Context, in api.Backup, lastResort bool, progress func(), except []string) (*prepared, error) {
	to, err := backup.For(in.Passphrase, in.Recipients)
	if err != nil {
		return nil, err
	}
	if err := c.CatchUp(ctx); err != nil {
		return nil, err
	}
	if level := c.Replica.Level(); in.Volumes && !level.Has(feature.Backups) {
		return nil, fsm.UpgradePending(fsm.Level(feature.Backups), level, nil)
	}
	if in.Volumes && in.StateOnly {
		return nil, errs.New(errs.Invalid, "a state-only backup cannot include volume data").WithField("volumes").WithHint("omit state_only")
	}
	if in.Images && in.StateOnly {
		return nil, errs.New(errs.Invalid, "a state-only backup cannot include images").WithField("images").WithHint("omit state_only")
	}
	snapshot := c.Replica.Snapshot().(*fsm.Snapshot)
	state := snapshot.State()
	term := c.Term()
	keys, err := c.Secrets.Needed(ctx, state)
	if err != nil {
		return nil, fmt.Errorf("failed to collect the encryption keys: %w", err)
	}
	content, err := ContentOf(snapshot, term, c.Version, c.Bundle(), keys)
	if err != nil {
		return nil, err
	}
	content.StateOnly = in.StateOnly
	release := func() error { return nil }
	if !in.StateOnly {
		hold, err := addBlobs(ctx, c.Blobs, state, &content, progress)
		if err != nil {
			return nil, err
		}
		release = hold.Release
		if in.Images { // first, so that the volume data is as new as possible
			err = addImages(ctx, c.Images, hold, &content, progress)
		}
		if in.Volumes && err == nil {
			err = AddVolumes(ctx, sameProjects{c.Volumes, c, state}, state, hold, &content, lastResort, progress, except...)
		}
		if err != nil {
			return nil, errors.Join(err, release())
		}
	}
	return &prepared{Content: content, state: state, to: to, release: release}, nil
}

// ContentOf returns a backup of a snapshot, without blobs or volume data.
func ContentOf(snapshot *fsm.Snapshot, term uint64, version string, bundle *pki.Bundle, keys map[string][]byte) (backup.Content, error) {
	state := snapshot.State()
	size, err := snapshot.WriteTo(io.Discard) // measure the snapshot first, because the tar header needs its size
	caCert, caKey := pki.JoinPEM(bundle.Authorities())
	c := backup.Content{Keys: backup.Keys{CACert: caCert, CAKey: caKey, Secrets: keys}, State: snapshot, StateSize: size,
		Cluster: bundle.ClusterID(), CreatedAt: fsm.Now(), Version: version, Level: state.Level(), Index: state.Index, Term: term}
	c.ListImages(state)
	for node := range state.Nodes() {
		c.Nodes = append(c.Nodes, node.ID)
	}
	for p := range state.Projects("") {
		c.Projects++
		c.Volumes = append(c.Volumes, volumesOf(state, p)...)
		for _, d := range state.ActiveWorkloads(p) {
			for _, path := range d.UnmanagedPaths() {
				c.Unmanaged = append(c.Unmanaged, backup.Volume{Project: p.Name, Path: path, Nodes: state.UnmanagedDataNodes(d)})
			}
		}
	}
	return c, err
}

// volumesOf returns the volumes of the project's live deployment.
func volumesOf(s *fsm.State, p *fsm.Project) (out []backup.Volume) {
	for _, d := range s.ActiveWorkloads(p) {
		d = d.Keeping()
		for _, v := range d.Spec.Container.Volumes {
			out = append(out, backup.Volume{Project: p.Name, Path: v.Path, Nodes: s.VolumeNodes(d)})
		}
	}
	return out
}

// addBlobs pins the blobs that deployments need until the hold is released. A slow reader can keep a backup open for a
// long time, during which deployments may be pruned and nodes may fail. Blobs that are not stored locally are fetched
// first. A blob that no node has is listed as missing in the backup.
func addBlobs(ctx context.Context, blobs Blobs, s *fsm.State, c *backup.Content, progress func()) (*blob.Hold, error) {
	if err := fault.Point("backup.hold.before"); err != nil {
		return nil, err
	}
	hold, err := blobs.Hold()
	if err != nil {
		return nil, err
	}
	unneeded := map[string]bool{}
	for _, u := range reconcile.Unneeded(s) {
		unneeded[u.Digest] = true
	}
	for stored := range s.Blobs() { // verifying them takes long enough for retention to remove some
		if !unneeded[stored.Digest] {
			_ = hold.Add(stored.Digest) // Pin tries again
		}
	}
	for stored := range s.Blobs() {
		if unneeded[stored.Digest] || err != nil {
			continue
		}
		var ref blob.Ref
		switch ref, err = blobs.Pin(ctx, hold, stored.Digest, progress); errs.CodeOf(err) {
		case "":
			c.Blobs = append(c.Blobs, backup.Blob{Digest: stored.Digest, Size: ref.Size})
		case errs.BlobMissing:
			c.Missing, err = append(c.Missing, stored.Digest), nil
		}
	}
	for d := range s.DeploymentsIn(fsm.StatusActive) { // the state forgets a blob when its last node is removed
		for _, digest := range s.LostContent(d) {
			if !slices.Contains(c.Missing, digest) {
				c.Missing = append(c.Missing, digest)
			}
		}
	}
	c.Blob = func(blob backup.Blob) (io.ReadCloser, error) { return hold.Get(blob.Digest) }
	err = cmp.Or(ctx.Err(), err) // after cancellation, a blob may be reported as missing although it exists
	if err == nil {
		err = fault.Point("backup.hold.after")
	}
	if err != nil {
		return nil, errors.Join(err, hold.Release())
	}
	return hold, nil
}
