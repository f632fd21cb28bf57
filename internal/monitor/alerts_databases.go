package monitor

import (
	"fmt"
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// databaseAlerts returns an alert for each project with a container that has written a database outside its volumes.
func (o View) databaseAlerts() (out []api.Alert) {
	if o.Leader == nil {
		return nil
	}
	files := map[string]string{}
	for _, node := range slices.Sorted(maps.Keys(o.Leader.Nodes)) {
		maps.Copy(files, o.Leader.Nodes[node].DatabaseFiles)
	}
	reported := map[string]bool{}
	for _, id := range slices.Sorted(maps.Keys(files)) {
		d := o.State.Deployment(id)
		if d == nil || !d.Live() || reported[d.Project] {
			continue
		}
		reported[d.Project] = true
		name, target := "project "+d.Project, d.Project
		if d.Service != "" {
			name, target = "service "+d.Service+" of "+name, target+"/"+d.Service
		}
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertDatabaseOutsideVolume, Object: d.Project, Project: d.Project,
			Message: fmt.Sprintf("%s has a database outside its volumes, which is lost when the container is replaced: %s", name, files[id]),
			Hint: fmt.Sprintf("before you restart, deploy or drain its node, save the data with a dump or with kontiki cp %s:DIRECTORY . Then add a volume, and restore the data into it. "+
				"If the data is disposable, %s", target, disposableHint(d))})
	}
	return out
}

// disposableHint says how to declare a database disposable. image_volumes: fresh would also stop using the image's volumes.
func disposableHint(d *fsm.Deployment) string {
	if d.Service != "" || len(d.Spec.Container.ImageData()) > 0 {
		return "use a tmpfs"
	}
	return "use a tmpfs or set image_volumes: fresh"
}
