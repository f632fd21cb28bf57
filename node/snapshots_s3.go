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
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/remote/layout"
	"kontiki/pki"
)

// openS3 sets up the storage of snapshots in S3.
func (n *Node) openS3() error {
	key, err := layout.KeyOf(n.bundle().CA)
	n.s3 = &remote.Uploader{Storage: &remote.Storage{State: n.fsm.State, Secrets: n.secrets, Key: key}, Node: n.ID(), Replica: n.fsm,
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
	return imports{&project.Importer{State: n.fsm.State, Secrets: n.secrets, Snapshots: n.s3.Storage, PutBlob: n.blobs.Put, Stage: n.staging.Stage}, n.s3.Storage}
}

// importSnapshots adds the snapshots in S3 to a cluster that is being restored, before it runs any service.
func (o RestoreOptions) importSnapshots(ctx context.Context, c *cluster.Cluster, machine *fsm.FSM, id Identity, bundle *pki.Bundle, m backup.Manifest) error {
	if o.NoSnapshots || o.Generation == "" && machine.State().Settings().SnapshotsTo == "" {
		return nil
	}
	keys, err := secret.Open(o.path(secretsDir))
	if err != nil {
		return err
	}
	storage := &remote.Storage{State: machine.State, Secrets: secret.NewSealer(secret.Config{Node: id.NodeID, Keys: keys, State: machine.State})}
	if storage.Key, err = layout.KeyOf(bundle.CA); err != nil {
		return err
	}
	imported, err := storage.ImportSnapshots(ctx, api.ImportSnapshots{Generation: o.Generation, Restore: true}, m.CreatedAt,
		func(b fsm.Body) error { return proposeAll(ctx, c, id, []fsm.Body{b}) })
	if err != nil {
		cause := errs.From(err)
		return errs.New(cause.Code, "failed to read the snapshots in S3: %w", err).WithHint("%s", snapshotsHint(cause))
	}
	if o.Imported != nil {
		o.Imported(imported)
	}
	return nil
}

func snapshotsHint(err *errs.Error) string {
	if err.Field == "generation" {
		return err.Hint
	}
	return cmp.Or(err.Hint, "try again") + ". Alternatively, pass --no-snapshots: services then start on the backup's volume data, even if S3 has newer snapshots. " +
		"When the bucket is accessible, run kontiki volume import-snapshots --restore, which prints the commands that restore those"
}
