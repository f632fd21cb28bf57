package node

import (
	"context"
	"fmt"

	"kontiki/fsm"
	"kontiki/internal/backup/create"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/base/feature"
	"kontiki/internal/blob"
	"kontiki/internal/blob/replicate"
	imagetransfer "kontiki/internal/engine/transfer"
	"kontiki/internal/source"
	"kontiki/internal/static"
	"kontiki/internal/volume/snapshot"
	"kontiki/internal/volume/snapshotter"
	volumetransfer "kontiki/internal/volume/transfer"
)

// openStorage opens the stores in the data directory.
func (n *Node) openStorage() error {
	store, err := blob.Open(n.cfg.path("blobs"))
	if err != nil {
		return fmt.Errorf("failed to open the blob store: %w", err)
	}
	n.blobs = &replicate.Store{Node: n.ID(), Local: store, State: n.fsm.State, Voters: n.cluster.Voters, Leader: n.cluster.LeaderID, Client: n.port.Client(),
		ProposeAll: n.cluster.ProposeAll, Logger: n.cfg.Logger}
	syncer, err := blob.NewSyncer(n.cfg.DataDir)
	if err != nil {
		return fmt.Errorf("failed to open the data directory for syncing: %w", err)
	}
	n.onClose(func() { n.warn("close the data directory", syncer.Close()) })
	syncers := map[string]*blob.Syncer{}
	for _, dir := range []string{"blobs", "static"} { // either may have been moved to a larger disk
		if syncers[dir], err = syncer.For(n.cfg.path(dir)); err != nil {
			return err
		} else if own := syncers[dir]; own != syncer {
			n.onClose(func() { n.warn("close the directory "+dir, own.Close()) })
		}
	}
	store.ShareSyncs(syncers["blobs"])
	store.EnableChunking(func() bool { return n.fsm.Level().Has(feature.ChunkedBlobs) })
	if n.staging, err = volumetransfer.OpenStaging(n.cfg.path(stagingDir), n.ID()); err != nil {
		return err
	}
	n.snapshots = &snapshotter.Snapshotter{Node: n.ID(), Replica: n.fsm, CatchUp: n.catchUp, Propose: n.proposeCommand, Logger: n.cfg.Logger}
	if n.snapshots.Store, err = snapshot.Open(n.cfg.path(snapshotsDir)); err != nil {
		return err
	}
	n.snapshots.Store.ImportMemory = machineMemory() / 8
	n.staging.OnDiskFull, n.snapshots.Store.OnDiskFull = n.copyStopped, n.copyStopped
	if n.local, err = static.Open(n.cfg.DataDir, syncers["static"]); err != nil {
		return fmt.Errorf("failed to open the directory of static sites: %w", err)
	}
	n.onClose(n.local.Close)
	return source.CleanClones(n.cfg.path(clonesDir))
}

// openTransfers sets up the copying of images and volume data between nodes. The engine must be open.
func (n *Node) openTransfers() {
	n.images = &imagetransfer.Images{Node: n.ID(), State: n.fsm.State, Peers: n.peers(), Engine: n.containers, Logger: n.cfg.Logger,
		CheckLocal: func(ctx context.Context, d *fsm.Deployment) error { return n.agent.Obtainable(ctx, d) }}
	n.volumes = &volumetransfer.Volumes{Node: n.ID(), Replica: n.fsm, CatchUp: n.catchUp, Propose: n.cluster.Propose, Peers: n.peers(),
		Engine: n.containers, Read: n.snapshots.ReadVolumes, Staging: n.staging, Logger: n.cfg.Logger}
	n.snapshots.Peers, n.snapshots.Secrets, n.snapshots.Engine = n.peers(), n.secrets, n.containers
	n.snapshots.ExportBackup = n.volumes.ExportQueued
}

// openBackups sets up backups on request and on a schedule.
func (n *Node) openBackups() {
	n.backupCreator = &create.Creator{Node: n.ID(), Version: Version, Replica: n.fsm, CatchUp: n.catchUp, Bundle: n.bundle,
		Secrets: n.secrets, Blobs: n.blobs, Volumes: n.volumes, Images: n.images, Term: func() uint64 {
			_, _, term := n.cluster.Leader()
			return term
		}}
	n.backups = schedule.New(schedule.Config{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, ReadBarrier: n.Renew, Propose: n.cluster.Propose,
		Create: n.backupCreator.Create, Remove: n.backupCreator.Remove, Missing: n.backupCreator.Missing, Logger: n.cfg.Logger})
}
