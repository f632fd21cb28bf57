package node

import (
	"cmp"
	"context"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/backup/project"
	"kontiki/internal/database/wal"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/remote/layout"
	"kontiki/pki"
)

// openS3 sets up the storage of snapshots in S3.
func (n *Node) openS3() error {
	key, err := layout.KeyOf(n.bundle().CA)
	n.s3 = &remote.Uploader{Storage: &remote.Storage{State: n.fsm.State, Secrets: n.secrets, Key: key, Fenced: n.fenced, Copied: n.onOtherMachine}, Node: n.ID(), Replica: n.fsm,
		CatchUp: n.catchUp, Propose: n.proposeCommand, OpenFile: n.snapshots.OpenFile, Logger: n.cfg.Logger}
	n.snapshots.DownloadS3 = n.s3.Download
	return err
}

// imports implements httpapi.Deps.Imports.
type imports struct {
	*project.Importer
	*remote.Storage
}

func (n *Node) apiImports() imports {
	return imports{&project.Importer{State: n.fsm.State, Secrets: n.secrets, Snapshots: n.s3.Storage, PutBlob: n.blobs.Put, Hold: n.blobs.Hold, Stage: n.staging.Stage}, n.s3.Storage}
}

// importSnapshots adds the snapshots in S3 to a cluster that is being restored, before it runs any service.
func (o RestoreOptions) importSnapshots(ctx context.Context, c *cluster.Cluster, machine *fsm.FSM, id Identity, bundle *pki.Bundle, m backup.Manifest) error {
	keys, err := secret.Open(o.path(secretsDir))
	if err != nil {
		return err
	}
	commit := func(b fsm.Body) error { return proposeAll(ctx, c.Propose, id, []fsm.Body{b}) }
	storage := &remote.Storage{State: machine.State, Secrets: secret.NewSealer(secret.Config{Node: id.NodeID, Keys: keys, State: machine.State})}
	if err := o.replaceAccessKey(ctx, storage, commit); err != nil {
		return err
	}
	if o.NoSnapshots || o.Generation == "" && machine.State().Settings().SnapshotsTo == "" {
		return nil
	}
	if storage.Key, err = layout.KeyOf(bundle.CA); err != nil {
		return err
	}
	compare := func(b *fsm.SnapshotsImport) (err error) {
		b.BackupAt = m.CreatedAt
		b.Archived, err = wal.Archived(ctx, storage, b.Snapshots, backup.VolumeNames(m.Data, b.Project))
		return err
	}
	imported, err := storage.ImportSnapshots(ctx, api.ImportSnapshots{Generation: o.Generation, Restore: true}, compare, commit)
	if err != nil {
		cause := errs.From(err)
		return errs.New(cause.Code, "failed to read the snapshots in S3: %w", err).WithHint("%s", snapshotsHint(cause))
	}
	if o.Imported != nil {
		o.Imported(imported)
	}
	return nil
}

// replaceAccessKey stores the S3 access key of the options, if there is one.
func (o RestoreOptions) replaceAccessKey(ctx context.Context, storage *remote.Storage, commit func(fsm.Body) error) error {
	if o.S3AccessKey == "" {
		return nil
	}
	s := storage.State()
	old := s.Credential(s.Settings().BackupCredential)
	if old == nil {
		return errs.New(errs.Invalid, "cannot replace the S3 access key: the backup has no backup_credential setting").WithHint("restore without --s3-access-key, and configure S3 afterwards")
	}
	sealed, err := storage.Secrets.SealSecret(ctx, "credential/"+old.Name, o.S3Secret)
	if err != nil {
		return err
	}
	return commit(fsm.CredentialSet{Name: old.Name, Type: old.Kind, Server: old.Server, Username: o.S3AccessKey, Secret: sealed})
}

func snapshotsHint(err *errs.Error) string {
	if err.Field == "generation" {
		return err.Hint
	}
	return cmp.Or(err.Hint, "try again") + ". If the access key has changed since the backup, pass --s3-access-key and --s3-secret-file. " +
		"Alternatively, pass --no-snapshots: services then start on the backup's volume data, even if S3 has newer snapshots. " +
		"When the bucket is accessible, run kontiki volume import-snapshots --restore, which prints the commands that restore those"
}
