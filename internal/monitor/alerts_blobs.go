package monitor

import (
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// blobAlerts reports blobs of live deployments that have too few copies.
func (o View) blobAlerts() []api.Alert {
	staying := map[string]bool{}
	for n := range o.State.Nodes() {
		if n.State != fsm.NodeLost && n.State != fsm.NodeLeaving {
			staying[n.ID] = true
		}
	}
	few, none := map[string]bool{}, map[string]bool{}
	for d := range o.State.DeploymentsIn(fsm.StatusActive) {
		for _, digest := range d.ContentBlobs() {
			have := 0
			if b := o.State.Blob(digest); b != nil {
				for _, n := range b.Nodes {
					if staying[n] {
						have++
					}
				}
			}
			switch {
			case have == 0 && d.InRegistry(digest):
			case have == 0:
				none[digest] = true
			case have < fsm.Copies(len(staying)):
				few[digest] = true
			}
		}
	}
	return append(blobAlerts(none, api.SeverityCritical, "blob_lost", "are not on any available node", "start the nodes that are down, or remove them and redeploy the affected projects"),
		blobAlerts(few, api.SeverityWarning, "blob_under_replicated", "are stored on too few nodes", "the missing files are copied to more nodes automatically. Follow the progress: kontiki repairs")...)
}

func blobAlerts(digests map[string]bool, severity, kind, what, hint string) []api.Alert {
	if len(digests) == 0 {
		return nil
	}
	names := make([]string, 0, len(digests))
	for d := range digests {
		names = append(names, d)
	}
	slices.Sort(names)
	message := fmt.Sprintf("some files (blobs) used by live deployments %s (%d in total): %v", what, len(names), names[:min(len(names), namesInAlert)])
	return []api.Alert{{Severity: severity, Kind: kind, Message: message, Hint: hint}}
}
