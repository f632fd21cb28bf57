package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/inventory"
)

// databaseAlerts returns an alert for each project with a container that has written a database or uploads outside its volumes.
func (o View) databaseAlerts() (out []api.Alert) {
	if o.Leader == nil {
		return nil
	}
	files := map[string]string{}
	for _, node := range slices.Sorted(maps.Keys(o.Leader.Nodes)) {
		maps.Copy(files, o.Leader.Nodes[node].DatabaseFiles)
	}
	reported := map[string]int{} // index in out, by project
	for _, id := range slices.Sorted(maps.Keys(files)) {
		d := o.State.Deployment(id)
		if d == nil || !d.Live() {
			continue
		}
		if i, found := reported[d.Project]; found {
			if other := "service " + d.Service + " "; d.Service != "" && !strings.Contains(out[i].Message, other) {
				out[i].Message += "; " + other + "has such data too"
			}
			continue
		}
		reported[d.Project] = len(out)
		name, target := "project "+d.Project, d.Project
		if d.Service != "" {
			name, target = "service "+d.Service+" of "+name, target+"/"+d.Service
		}
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertDatabaseOutsideVolume, Object: d.Project, Project: d.Project,
			Message: fmt.Sprintf("%s has data outside its volumes, which it loses when the container is replaced or stopped: %s", name, files[id]),
			Hint: fmt.Sprintf("before you restart, stop, deploy or drain its node, save the data with a dump or with kontiki cp %s:DIRECTORY . Then add a volume, and restore the data into it. "+
				"If the data is disposable, %s", target, disposableHint(d))})
	}
	return out
}

// savedDataAlerts returns an alert for each project whose trash has data from a removed container, a failed deployment or an unknown predecessor.
func (o View) savedDataAlerts() (out []api.Alert) {
	newest, count := map[string]*fsm.TrashEntry{}, map[string]int{}
	for _, e := range o.State.Trash() {
		// The project may never have been deleted, but missing from a restored state. It has then started without its data.
		p := o.State.Project(e.Project)
		displaced := e.Reason == fsm.TrashedLeftover && p != nil && e.CreateIndex > p.CreateIndex && o.State.VolumeInUse(p.Name, e.Name)
		if ((e.FromContainer() || e.Reason == fsm.TrashedAfterFailure) && !o.State.ProjectDeleted(e) || displaced || e.Changed) && !e.Purging {
			object := e.Project
			if o.State.ProjectDeleted(e) {
				object += "/deleted"
			}
			newest[object] = e
			count[object]++
		}
	}
	for _, object := range slices.Sorted(maps.Keys(newest)) {
		e, project, then := newest[object], newest[object].Project, "add a volume for it"
		if !e.FromContainer() {
			then = "compare it with the current data of volume " + e.Name
		}
		a := api.Alert{Severity: api.SeverityWarning, Kind: api.AlertContainerDataSaved, Object: object, Project: project,
			Message: fmt.Sprintf("project %s has data in the trash that was %s", project, e.Reason),
			Hint: fmt.Sprintf("download it before %s with kontiki volume trash export %s -o data.tar, and %s. If you do not need it, run kontiki volume trash purge %[2]s",
				e.ExpiresAt.Std().UTC().Format(time.DateOnly), e.ID, then)}
		if e.Changed {
			a.Message = fmt.Sprintf("volume %s of project %s has changed since it went to the trash, so it is kept longer", e.Name, project)
		}
		if o.State.ProjectDeleted(e) { // rights on a project with the same name do not apply to the entry
			a.Project = ""
		}
		if count[object] > 1 {
			a.Hint = fmt.Sprintf("there are %d such entries, and an older one may have more data; list them with kontiki volume trash list %s. For the newest, %s", count[object], project, a.Hint)
		}
		out = append(out, a)
	}
	return out
}

// redeployedAlerts returns an alert for each project that runs without the data of a deleted one with its name, if its first deployment could
// not warn of that: it was from a push, or from a caller who may not see the entries. The alert has no Project for the same reason.
func (o View) redeployedAlerts() (out []api.Alert) {
	names := map[string]bool{}
	for _, e := range o.State.Trash() {
		names[e.Project] = true
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		p := o.State.Project(name)
		if o.State.ActiveOf(p) == nil || p.Recovered { // the restore has warned of the entries that it skipped
			continue
		}
		last, older := o.State.LastDeletion(name)
		if len(last) == 0 {
			continue
		}
		warned := false
		for d := range o.State.DeploymentsOf(name, 0) {
			if d.Status.Terminal() && !d.Status.InVain() && !d.Preview {
				warned = o.State.ClusterWide(d)
			}
		}
		if warned {
			continue
		}
		var ids []string
		for _, e := range last {
			ids = append(ids, e.ID)
		}
		a := api.Alert{Severity: api.SeverityWarning, Kind: api.AlertContainerDataSaved, Object: name + "/redeployed",
			Message: fmt.Sprintf("project %s was deleted, and then deployed again without its earlier data, which is in the trash", name),
			Hint:    fmt.Sprintf("to use that data, run kontiki stop %s, and then kontiki volume trash restore %s. If you do not need it, purge its entries: kontiki volume trash list %[1]s", name, strings.Join(ids, " "))}
		if older {
			a.Hint = "the project was deleted more than once, and an earlier deletion may have more data. For the last one: " + a.Hint
		}
		out = append(out, a)
	}
	return out
}

// lostDataAlerts returns an alert for each project and node with a container whose data could not be saved. It lists the
// latest loss first.
func (o View) lostDataAlerts() (out []api.Alert) {
	if o.Leader == nil {
		return nil
	}
	for _, node := range slices.Sorted(maps.Keys(o.Leader.Nodes)) {
		reported := map[string]int{} // index in out, by project
		for _, lost := range slices.Backward(o.Leader.Nodes[node].Lost) {
			// Skip a deleted project, even if a new one has its name.
			if p := o.State.Project(lost.Project); p == nil || p.CreatedAt > lost.At || o.State.PredatesProject(p.Name, lost.Deployment) {
				continue
			}
			message := fmt.Sprintf("project %s lost data outside its volumes on node %s: %s could not be saved: %s", lost.Project, node, lost.Paths, lost.Error)
			hint := "restore the data from your own copy, and add a volume for it"
			if lost.Paths == inventory.LostMemory {
				message = fmt.Sprintf("project %s may have lost the changes since its database's last save on node %s: %s", lost.Project, node, lost.Error)
				hint = "check the data, and fix the cause before the next stop; with appendonly yes, the server writes each change at once"
			} else if lost.Paths == "" {
				message = fmt.Sprintf("project %s may have lost data outside its volumes: node %s removed a container that it could not search for data: %s", lost.Project, node, lost.Error)
			}
			if i, found := reported[lost.Project]; found {
				out[i].Message += "; " + message
				continue
			}
			reported[lost.Project] = len(out)
			out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: api.AlertContainerDataLost, Object: lost.Project + "/" + node, Project: lost.Project, Message: message,
				Hint: hint, OccurredAt: lost.At})
		}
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
