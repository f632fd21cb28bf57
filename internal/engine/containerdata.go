package engine

import (
	"context"

	"kontiki/fsm"
)

// ContainerTrash receives the databases and uploads that an application's container has outside its volumes, before the
// container is removed.
type ContainerTrash interface {
	// Accepts reports whether the data of a deployment's containers must be saved. The result is the deployment, or a
	// placeholder if it no longer exists.
	Accepts(project, deployment string) (*fsm.Deployment, bool)
	// Add records the volume that the data was copied to. If it fails, the container is not removed.
	Add(ctx context.Context, d *fsm.Deployment, saved SavedData) error
	// Lost records that the data at the paths could not be copied. paths is empty if the search for data failed. The container is
	// removed nevertheless.
	Lost(d *fsm.Deployment, paths []string, cause error)
	// FilesAbsent is called before the copy of source files with the given owner is created for d. It records a loss if the node
	// should still have that copy.
	FilesAbsent(d *fsm.Deployment, owner string)
}

// SavedData describes the copy of a container's data.
type SavedData struct {
	Volume     string
	Paths      []string // the databases and upload directories; see Engine.DatabaseFiles
	Incomplete bool     // files were omitted because of the size or time limit
}
