package fsm

import (
	"slices"
	"strconv"
	"strings"
)

// MetadataVolumeWarning is the key in Deployment.PhaseMetadata for a warning about data that the deployment does not keep or mount.
const MetadataVolumeWarning = "volume_warning"

// MetadataTrashWarning is the key in Deployment.PhaseMetadata for the warning that the deployment starts without data that is in the trash.
const MetadataTrashWarning = "trash_warning"

// MetadataStopWarning is the key in Deployment.PhaseMetadata that says that the container which had the volumes before was killed.
const MetadataStopWarning = "stop_warning"

// MetadataSourceWarnings returns the keys in Deployment.PhaseMetadata for the warnings about the source. Each has as many as fit.
func MetadataSourceWarnings() []string {
	keys := []string{"warning"}
	for i := 2; i <= 6; i++ {
		keys = append(keys, "warning_"+strconv.Itoa(i))
	}
	return keys
}

// stepWarnings are the keys in Deployment.PhaseMetadata for the other warnings.
var stepWarnings = []string{MetadataVolumeWarning, MetadataTrashWarning, MetadataSnapshotWarning, MetadataDatabaseWarning, MetadataStopWarning}

// Warnings returns the warnings that the deployment's steps have reported. For those of its services, use State.WithServices first.
func (d *Deployment) Warnings() (out []string) {
	for _, key := range slices.Concat(MetadataSourceWarnings(), stepWarnings) {
		if text := d.PhaseMetadata[key]; text != "" {
			out = append(out, strings.TrimSuffix(text, "; …"))
		}
	}
	return out
}
