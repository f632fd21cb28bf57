package engine

import (
	"context"
	"io"

	"kontiki/internal/volume"
)

// VolumeRef identifies one generation of a project's volume on this node, whether or not it is in use.
type VolumeRef struct {
	Project    string `json:"project"`
	Name       string `json:"name"`
	Generation uint64 `json:"generation,omitempty"`
}

// VolumeData reads and removes the data of single volumes.
type VolumeData interface {
	// MeasureVolume returns errs.NotFound only if the engine confirms that the node has no such volume.
	MeasureVolume(ctx context.Context, v VolumeRef) (volume.Usage, error)
	// ExportVolume writes a volume that is not in use as a tar archive. After an error, discard the output.
	ExportVolume(ctx context.Context, v VolumeRef, w io.Writer) error
	// PurgeVolume removes a volume and its data. A missing volume is not an error.
	PurgeVolume(ctx context.Context, v VolumeRef) error
}
