package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
	"kontiki/pki"
)

// RestoreOptions make the first node of a cluster from a backup.
type RestoreOptions struct {
	Config
	NodeID string
	Open   func() (io.ReadCloser, error) // the file, from its beginning; it is read twice
	With   backup.Openers
}

// restoreTime is how long the first log entries of a restored cluster may take.
const restoreTime = 10 * time.Minute

// Restore makes a cluster of one node from a backup on an empty data directory, and returns; nothing keeps running. It reads the whole file
// before it writes anything. The cluster keeps its ID, its authority, its tokens and its secrets; the nodes of before are no members any
// more, and are refused.
func Restore(ctx context.Context, o RestoreOptions) (backup.Manifest, error) {
	o.Config = o.Config.withDefaults()
	if err := errors.Join(o.Config.validate(), fsm.CheckName("node", o.NodeID)); err != nil {
		return backup.Manifest{}, errs.From(err)
	}
	if err := vacant(o.DataDir); err != nil { // what is wrong with the command is told before the file is read whole
		return backup.Manifest{}, err
	}
	m, err := o.read(o.dryRun)
	if err != nil {
		return m, err
	}
	if err := claim(o.DataDir); err != nil {
		return m, err
	}
	if err := o.restore(ctx, m); err != nil {
		removeClaim(o.DataDir)
		return m, err
	}
	return m, nil
}

func (o RestoreOptions) read(with func(io.Reader) (backup.Manifest, error)) (backup.Manifest, error) {
	f, err := o.Open()
	if err != nil {
		return backup.Manifest{}, errs.New(errs.Invalid, "read the backup: %w", err).WithHint("give a file that kontiki backup has made")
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
		return fmt.Errorf("make the store of blobs: %w", err)
	}
	var bundle *pki.Bundle
	var id Identity
	write := backup.Visitor{
		Keys: func(k backup.Keys) (err error) {
			if bundle, err = o.trust(k); err != nil {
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
			kept, err := blob.Open(o.path(keptDir))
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
	err = groupOfOne(ctx, o.Config, id, bundle, machine, restoreTime, func(ctx context.Context, c *cluster.Cluster) error {
		if _, err := c.ReadIndex(ctx); err != nil { // it leads, and has applied all that there is
			return err
		}
		return proposeAll(ctx, c, id, takeOver(machine.State(), id, m))
	})
	if err != nil {
		return fmt.Errorf("write the first log entries: %w", err)
	}
	id.Started = true
	if err := o.keepSettings(); err != nil {
		return err
	}
	return cmp.Or(id.save(o.DataDir), fault.Point("restore.after"))
}

// issue creates this node's certificate with the backup's CA.
func (o RestoreOptions) issue(k backup.Keys) (*pki.Bundle, error) {
	all, err := pki.ParseAuthorities(k.CACert, k.CAKey)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's CA: %w", err)
	}
	bundle, err := pki.Issue(all, o.NodeID, hosts(o.Config))
	if err != nil {
		return nil, fmt.Errorf("make the node's certificate: %w", err)
	}
	return bundle, nil
}

// trust saves this node's certificate and the backup's keys.
func (o RestoreOptions) trust(k backup.Keys) (*pki.Bundle, error) {
	bundle, err := o.issue(k)
	if err != nil {
		return nil, err
	}
	if err := bundle.Save(o.path("tls")); err != nil {
		return nil, err
	}
	return bundle, saveKeys(o.path(secretsDir), k.Secrets)
}

// takeOver gives the commands after which a node is the only member, in the place of those that the state has. They are those of a node that
// joins while all others are lost. It joins under an address that nobody has first: its own may be that of one of them.
func takeOver(s *fsm.State, id Identity, m backup.Manifest) []fsm.Body {
	token := rand.Text()
	expires := max(fsm.Now(), s.LogTime) + fsm.Time(restoreTime.Milliseconds())
	first := id.node("")
	first.ClusterAddr, first.Incarnation = "restored.invalid:1", first.Incarnation+"-restored"
	out := []fsm.Body{fsm.JoinTokenCreate{ID: hexHash(token), ExpiresAt: expires}, fsm.NodeJoin{TokenID: hexHash(token), Node: first}}
	if s.Level() >= fsm.Level7 {
		out = append(out, fsm.BackupDisown{}) // the cluster of before may still run, and need its backups
	}
	if s.Level() < fsm.Level8 && (len(m.Volumes) > 0 || len(m.Data) > 0) {
		// Level 8 accepts the names of image volumes, and records the volumes while their nodes are still members.
		out = append(out, fsm.ClusterLevel{Level: fsm.Level8})
	}
	out = append(out, keepVolumes(id.NodeID, m.Data)...)
	for _, b := range m.Blobs {
		out = append(out, fsm.BlobHeld{Digest: b.Digest, Size: b.Size, Node: id.NodeID})
	}
	return append(append(out, leaveBehind(s, id.NodeID, "the cluster was restored from a backup")...), fsm.NodeJoin{TokenID: hexHash(token), Node: id.node("")})
}

// leaveBehind gives the commands after which no other node than one is a member.
func leaveBehind(s *fsm.State, but, reason string) (out []fsm.Body) {
	for n := range s.Nodes() {
		switch {
		case n.ID == but:
		case n.State == fsm.NodeLeaving:
			out = append(out, fsm.NodeLeft{ID: n.ID})
		default:
			out = append(out, fsm.NodeStatus{ID: n.ID, State: fsm.NodeLost, Reason: reason}, fsm.NodeRemove{ID: n.ID})
		}
	}
	return out
}
