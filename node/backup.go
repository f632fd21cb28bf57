package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
	"kontiki/internal/reconcile"
	"kontiki/pki"
)

// Backup prepares a backup of everything acknowledged before the call and returns the function that writes it. Nothing
// is written during preparation, so errors and missing content can be reported first.
func (n *Node) Backup(ctx context.Context, in api.Backup) (write func(io.Writer) error, without string, err error) {
	p, err := n.prepareBackup(ctx, in, func() {})
	if err != nil {
		return nil, "", err
	}
	if p.Incomplete() && !in.AllowIncomplete {
		return nil, "", errs.Join(api.IncompleteBackup(lacks(p.Manifest)), p.release())
	}
	return func(w io.Writer) error { return errors.Join(p.write(w), p.release()) }, lacks(p.Manifest), nil
}

// prepared is a backup that is ready to be written. Its blobs are pinned until release is called.
type prepared struct {
	backup.Content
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

// prepareBackup collects the content of a backup. It calls alive whenever it makes progress.
func (n *Node) prepareBackup(ctx context.Context, in api.Backup, alive func()) (*prepared, error) {
	to, err := backup.For(in.Passphrase, in.Recipients)
	if err != nil {
		return nil, err
	}
	if err := n.catchUp(ctx); err != nil {
		return nil, err
	}
	if level := n.fsm.Level(); in.Volumes && level < fsm.Level7 {
		return nil, fsm.UpgradePending(fsm.Level7, level, nil)
	}
	if in.Volumes && in.StateOnly {
		return nil, errs.New(errs.Invalid, "a state-only backup cannot include volume data").WithField("volumes").WithHint("omit state_only")
	}
	snapshot := n.fsm.Snapshot().(*fsm.Snapshot)
	state := snapshot.State()
	_, _, term := n.cluster.Leader()
	keys, err := n.secrets.Needed(ctx, state)
	if err != nil {
		return nil, fmt.Errorf("collect the keys that values are encrypted with: %w", err)
	}
	c, err := backupContent(snapshot, term, n.bundle(), keys)
	if err != nil {
		return nil, err
	}
	c.StateOnly = in.StateOnly
	release := func() error { return nil }
	if !in.StateOnly {
		held, err := n.blobs.collect(ctx, state, &c, alive)
		if err != nil {
			return nil, err
		}
		release = held.Release
		if in.Volumes {
			err = n.collectVolumes(ctx, state, held, &c, alive)
		}
		if err != nil {
			return nil, errors.Join(err, release())
		}
	}
	return &prepared{Content: c, to: to, release: release}, nil
}

// backupContent returns a backup of a snapshot, without blobs or volume data.
func backupContent(snapshot *fsm.Snapshot, term uint64, bundle *pki.Bundle, keys map[string][]byte) (backup.Content, error) {
	state := snapshot.State()
	size, err := snapshot.WriteTo(io.Discard) // a tar header precedes its content
	caCert, caKey := pki.JoinPEM(bundle.Authorities())
	c := backup.Content{Keys: backup.Keys{CACert: caCert, CAKey: caKey, Secrets: keys}, State: snapshot, StateSize: size,
		Manifest: backup.Manifest{Cluster: bundle.ClusterID(), CreatedAt: fsm.Now(), Version: Version, Level: state.Level(), Index: state.Index, Term: term}}
	for node := range state.Nodes() {
		c.Nodes = append(c.Nodes, node.ID)
	}
	for p := range state.Projects("") {
		c.Projects++
		c.Volumes = append(c.Volumes, volumesOf(state, p)...)
	}
	return c, err
}

// volumesOf returns the volumes of the project's live deployment.
func volumesOf(s *fsm.State, p *fsm.Project) (out []backup.Volume) {
	d := s.ActiveOf(p)
	if d == nil {
		return nil
	}
	d = d.Keeping()
	for _, v := range d.Spec.Container.Volumes {
		out = append(out, backup.Volume{Project: p.Name, Path: v.Path, Nodes: s.VolumeNodes(d)})
	}
	return out
}

// collect pins the blobs that deployments need until the hold is released. Writing a backup takes as long as its reader
// does, and in that time deployments may be pruned and nodes may fail. Blobs that are not local are fetched first;
// those that no node has are listed as missing in the backup.
func (b *blobs) collect(ctx context.Context, s *fsm.State, c *backup.Content, alive func()) (*blob.Hold, error) {
	if err := fault.Point("backup.hold.before"); err != nil {
		return nil, err
	}
	held, err := b.store.Hold()
	if err != nil {
		return nil, err
	}
	unneeded := map[string]bool{}
	for _, u := range reconcile.Unneeded(s) {
		unneeded[u.Digest] = true
	}
	for stored := range s.Blobs() {
		if unneeded[stored.Digest] || err != nil {
			continue
		}
		var ref blob.Ref
		switch ref, err = b.hold(ctx, held, stored.Digest, alive); errs.CodeOf(err) {
		case "":
			c.Blobs = append(c.Blobs, backup.Blob{Digest: stored.Digest, Size: ref.Size})
		case errs.BlobMissing:
			c.Missing, err = append(c.Missing, stored.Digest), nil
		}
	}
	c.Blob = func(blob backup.Blob) (io.ReadCloser, error) { return held.Get(blob.Digest) }
	err = cmp.Or(ctx.Err(), err) // after cancellation, blobs reported as missing may well exist
	if err == nil {
		err = fault.Point("backup.hold.after")
	}
	if err != nil {
		return nil, errors.Join(err, held.Release())
	}
	return held, nil
}

// hold pins a verified local blob, or else a copy fetched from another node. It fails with errs.BlobMissing if no node
// has the blob.
func (b *blobs) hold(ctx context.Context, held *blob.Hold, digest string, alive func()) (blob.Ref, error) {
	alive()
	err := held.Add(digest)
	if err == nil {
		err = held.Verify(ctx, digest, func(context.Context, int) error { alive(); return nil })
	}
	if err == nil {
		return held.Stat(digest)
	}
	if err := held.Remove(digest); err != nil && errs.CodeOf(err) != errs.NotFound { // it may be corrupt
		return blob.Ref{}, err
	}
	err = b.fromOthers(ctx, digest, func(url string) error {
		alive()
		_, err := held.Fetch(ctx, b.client, url, digest)
		return err
	})
	if errs.CodeOf(err) == errs.DiskFull {
		return blob.Ref{}, errs.New(errs.DiskFull, "node %s does not have enough disk space to copy %s from another node: %w", b.self, digest, err).
			WithHint("free disk space on it, or use --server to create the backup on another node")
	}
	if err != nil {
		return blob.Ref{}, err
	}
	return held.Stat(digest)
}
