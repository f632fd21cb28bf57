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

// Backup prepares a backup of everything that was acknowledged before the call, and gives what writes it. Until it has been prepared
// nothing is written, so that a refusal can be told, and what it lacks.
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

// prepared is a backup that can be written. What it needs is held until its release.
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

// size is about how many bytes it will have.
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

// prepareBackup calls alive whenever it got on.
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
		return nil, errs.New(errs.Invalid, "a backup of the state only has no data of volumes").WithField("volumes").WithHint("leave out state_only")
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

// volumesOf gives the volumes of what serves a project.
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

// collect holds the blobs that deployments need until release: while a backup is written, which takes as long as its reader does, deployments may
// be forgotten, and other nodes may go. What is not here is copied from them first. What no node can give is missing in the backup, and named
// there.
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
	err = cmp.Or(ctx.Err(), err) // what was not found then may well be there
	if err == nil {
		err = fault.Point("backup.hold.after")
	}
	if err != nil {
		return nil, errors.Join(err, held.Release())
	}
	return held, nil
}

// hold holds a blob that is here and whole, or a copy of another node's. The error is of code BlobMissing when no node gives it.
func (b *blobs) hold(ctx context.Context, held *blob.Hold, digest string, alive func()) (blob.Ref, error) {
	alive()
	err := held.Add(digest)
	if err == nil {
		err = held.Verify(ctx, digest, func(context.Context, int) error { alive(); return nil })
	}
	if err == nil {
		return held.Stat(digest)
	}
	if err := held.Remove(digest); err != nil && errs.CodeOf(err) != errs.NotFound { // it may be damaged
		return blob.Ref{}, err
	}
	err = b.fromOthers(ctx, digest, func(url string) error {
		alive()
		_, err := held.Fetch(ctx, b.client, url, digest)
		return err
	})
	if errs.CodeOf(err) == errs.DiskFull {
		return blob.Ref{}, errs.New(errs.DiskFull, "node %s has no room for a copy of %s, which only other nodes have: %w", b.self, digest, err).
			WithHint("make room there, or make the backup through another node: --server")
	}
	if err != nil {
		return blob.Ref{}, err
	}
	return held.Stat(digest)
}
