package node

import (
	"context"

	"kontiki/fsm"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/wal"
	"kontiki/internal/volume/snapshotter"
)

// openArchive sets up the WAL archive. The engine and S3 must be open.
func (n *Node) openArchive() {
	n.archive = &wal.Archive{Node: n.ID(), Dir: n.cfg.path(walDir), Replica: n.fsm, CatchUp: n.catchUp, Propose: n.proposeCommand, Peers: n.peers(),
		S3: n.s3.Storage, Key: n.snapshots.Key, Logger: n.cfg.Logger}
	if n.containers == nil {
		return
	}
	n.archive.Connect = func(ctx context.Context, w *fsm.Deployment) (archiver.Client, error) {
		client, err := n.containers.FindSupervisor(ctx, w)
		if err != nil {
			return archiver.Client{}, err
		}
		return client.Archiver(), nil
	}
	n.snapshots.Databases = &snapshotter.Databases{Archive: n.archive, Stages: n.containers, FetchImage: func(ctx context.Context, w *fsm.Deployment) error {
		return n.agent.FetchImage(ctx, w) // the agent is created later
	}, PullImage: func(ctx context.Context, w *fsm.Deployment) (fsm.ImageRef, error) {
		return n.agent.PullImage(ctx, w)
	}}
}
