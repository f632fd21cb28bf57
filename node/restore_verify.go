package node

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/secret"
	"kontiki/internal/volume"
)

// VerifyBackup reads a whole backup and restores it in memory. It returns an error for every file that Restore rejects for its content.
func VerifyBackup(r io.Reader, with backup.Openers) (backup.Manifest, error) {
	const unused = "verify.invalid:1"
	cfg := Config{ClusterAddr: unused, APIAddr: unused, IngressAddr: unused}
	return RestoreOptions{Config: cfg, NodeID: "verify-" + strings.ToLower(fsm.NewID()), With: with}.dryRun(r)
}

// dryRun performs the steps of a restore that depend on the backup's content, without writing anything.
func (o RestoreOptions) dryRun(r io.Reader) (backup.Manifest, error) {
	machine := fsm.New()
	var id Identity
	m, err := backup.Read(r, o.With, backup.Visitor{
		Manifest: o.checkManifest,
		Keys: func(k backup.Keys) error {
			for keyID, key := range k.Secrets {
				if len(key) != secret.KeySize || secret.IDOf(key) != keyID {
					return unrestorable(fmt.Errorf("encryption key %q is invalid", errs.Clip(keyID)))
				}
			}
			bundle, err := o.issue(k)
			if err != nil {
				return unrestorable(err)
			}
			id = identityOf(o.Config, bundle.ClusterID(), o.NodeID, bundle.CA.Fingerprint())
			return nil
		},
		State: machine.Restore,
		Data: func(d backup.VolumeData, r io.Reader) error {
			if err := volume.Check(r); err != nil {
				return unrestorable(fmt.Errorf("volumes of project %s: %w", errs.Clip(d.Project), err))
			}
			return nil
		},
	})
	if err != nil {
		return m, err
	}
	m.ListImages(machine.State())
	if machine.State().Removed(o.NodeID) {
		return m, nodeIDTaken(o.NodeID)
	}
	apply := func(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
		level := machine.Level()
		if cmd.Needs > level {
			return fsm.Result{}, unrestorable(fmt.Errorf("%s requires feature level %d", cmd.Kind, cmd.Needs))
		}
		results := machine.Apply(max(machine.Applied(), m.Index)+1, m.Term+1, level.EncodeEntry([][]byte{cmd.Encode()}))
		if err := machine.Halted(); err != nil {
			return fsm.Result{}, err
		}
		if err := results[0].Err; err != nil {
			return fsm.Result{}, unrestorable(fmt.Errorf("%s: %w", cmd.Kind, err))
		}
		return results[0], nil
	}
	_, err = commitRestore(context.Background(), apply, machine.State, id, m)
	return m, err
}

// checkManifest rejects a backup that this version, this node ID or this disk cannot restore.
func (o RestoreOptions) checkManifest(m backup.Manifest) error {
	switch {
	case m.Level > fsm.LevelNewest:
		return errs.New(errs.UnknownCommand, "the backup is from a cluster at feature level %d, but this version supports only levels up to %d", m.Level, fsm.LevelNewest).
			WithHint("restore the backup with Kontiki %s or later", m.Version)
	case slices.Contains(m.Nodes, o.NodeID):
		return nodeIDTaken(o.NodeID)
	case o.DataDir != "": // VerifyBackup has none
		return o.checkSpace(m)
	}
	return nil
}

func nodeIDTaken(id string) error {
	return errs.New(errs.Conflict, "node ID %q is already used in the backup", id).WithField("node").
		WithHint("choose a new node ID; the restored cluster rejects the old IDs because the old nodes may still be running")
}

func unrestorable(err error) error {
	return errs.New(errs.StateCorrupt, "the backup cannot be restored: %w", err).WithHint("use another backup; nothing was changed")
}
