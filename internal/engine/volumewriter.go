package engine

import (
	"context"
	"io"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/volume"
)

// Stage identifies the staged volume data of one operation on a project, such as a restore.
type Stage struct{ Project, ID string }

// VolumeWriter replaces the data of volumes. It stages the new data where no service sees it, and then switches to it. All
// methods can be retried after an error or a crash.
type VolumeWriter interface {
	// OpenStage returns the writer of a stage. It waits until the stage's previous writer is closed.
	OpenStage(ctx context.Context, s Stage) (StageWriter, error)
	// Stages lists the stages on this node that have no open writer.
	Stages(ctx context.Context) ([]Stage, error)
	// DiscardStage deletes a stage. A missing stage is not an error.
	DiscardStage(ctx context.Context, s Stage) error
	// FillVolumes stages an archive for volume.Unpack, switches the deployment's named volumes to it, and discards the stage.
	FillVolumes(ctx context.Context, d *fsm.Deployment, names []string, r io.Reader) error
}

// StageReader uses staged data without switching to it. The caller must hold the stage's writer.
type StageReader interface {
	// StartOnStage runs Kontiki's binary as root in a new container of a deployment's image, with no network and no volume but the
	// stage. c.Args is replaced by the result of args, which is given the directory that has the staged volumes.
	StartOnStage(ctx context.Context, d *fsm.Deployment, s Stage, c api.ExecCommand, args func(root string) []string) (Process, error)
	// ScanStage is like Engine.ScanVolumes for the staged volumes.
	ScanStage(ctx context.Context, s Stage, session ScanSession) error
}

// StageWriter writes one stage. It is not safe for concurrent use.
type StageWriter interface {
	// Prepare starts the helpers for the next calls of Write and Switch, so that those take less time. It is optional, and
	// leaves errors for those calls to report.
	Prepare(ctx context.Context)
	// Write durably stages the data from source under the name version, unless that version is staged already.
	Write(ctx context.Context, version string, source volume.Source) error
	// Switch replaces the data of each volume names[i] with the volume staged[i] of the staged version, and creates
	// the volumes for d if necessary. The replaced data remains in the stage. It returns errs.Conflict if a running
	// container uses the volumes, and errs.NotFound if the version is not staged, or if a volume has lost the data of an
	// earlier call. Write then stages the version again.
	Switch(ctx context.Context, version string, d *fsm.Deployment, names, staged []string) error
	// Close ends the helpers and waits until they are removed. It keeps the staged data.
	Close()
}
