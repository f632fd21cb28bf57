// Package deploy works out what a deployment does before it is committed: the settings that it inherits, how it differs
// from the live deployment, and where it will run. Its functions only read the state.
package deploy

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// Plan plans the deployment, whose project need not exist. hosts is the leader's information about the nodes.
func (in Draft) Plan(state *fsm.State, hosts map[string]placement.Host) api.Plan {
	d := in.Next
	project := state.Project(d.Project)
	live := state.ActiveOf(project)
	plan := api.Plan{Project: d.Project, CreateProject: project == nil, Number: 1, Replicas: d.Spec.Replicas, Compared: true, Changes: in.Changes(state),
		Host: d.Project + "." + state.Settings().BaseDomain, Live: new(state.LiveShape(d.Project)),
		Source: d.Source.Type, Kind: in.Kind, Preview: d.Preview, Unread: in.Unread != nil}
	if project != nil && !d.Preview {
		plan.Variables, plan.UnmountedData = slices.Sorted(maps.Keys(project.Env)), state.UnmountedImageData(project)
		for _, db := range state.AttachedDatabases(d.Project) {
			plan.Variables = append(plan.Variables, db.Variable())
		}
	}
	if live != nil && !d.Preview {
		plan.Changes = append(plan.Changes, databaseWarnings(state.ActiveWorkloads(project), hosts, newContainer)...)
	}
	plan.Compose = d.Spec.Compose
	if b := d.Spec.Build; in.Kind == "" && d.Source.Type == fsm.SourceUpload {
		plan.DefaultBuild = b.Dockerfile+b.Output+b.Context == "" && !b.Auto && !b.CustomizesAuto() && !d.Spec.Compose.IsSet()
	}
	if hasNamedServices(d) || d.Rebuilds != "" || !d.ServicesKnown() && in.Kind != fsm.ArtifactStatic && hasNamedServices(live) {
		// The nodes are not known yet, because each service is scheduled only once its image is known. plan.Changes
		// lists the services that stop.
		plan.Number, plan.Domains, plan.Nodes, plan.NodesPending = project.NextNumber, project.Domains, []string{}, true
		planAffectedDeployments(&plan, state, project)
		return plan
	}
	plan.Supposed = plan.Unread && !in.Exclusive && !d.Preview && in.Kind != fsm.ArtifactStatic && live != nil && live.IsImage()
	plan.ImageData, plan.LeavesData = in.imageData(live)
	if in.Kind == fsm.ArtifactStatic {
		// Clear LeavesData, which applies only to containers. For a static site, plan.Changes has the same warning.
		plan.LeavesData = nil
	}
	plan.SharesImageData = len(plan.ImageData) > 0 && in.knowsImage()
	if len(plan.ImageData) > 0 && !d.Spec.Container.Overlap {
		in.Exclusive, plan.StopGrace = true, live.Spec.Container.StopGrace
	}
	if in.Kind != fsm.ArtifactStatic && state.RunsTasks(d) {
		plan.Release = d.Spec.Container.Release
	}
	in.Exclusive = in.Exclusive || d.Keeping().Spec.Exclusive()
	certain, possible := placement.Predict(state, hosts, in.Queued, in.outcomes(live, plan.ImageData)...)
	// The leader may choose any of these nodes, so look for containers that must stop on all of them.
	plan.Nodes = possible
	if project != nil {
		plan.Number, plan.Domains = project.NextNumber, project.Domains
		planAffectedDeployments(&plan, state, project)
		planContainers(&plan, state, project, in)
	}
	if followsAnother(state, plan) && len(state.VolumeNodes(d.WithImageData(plan.ImageData))) == 0 && len(certain) < len(slices.Collect(state.Nodes())) {
		certain = nil // no node is certain: the choice depends on where the earlier deployment is placed
	}
	plan.Nodes, plan.NodesPending = append([]string{}, certain...), len(certain) < len(possible)
	return plan
}

// outcomes returns the possible variants of the deployment once its artifact is known. imageData lists the VOLUME paths
// whose data the deployment keeps.
func (in Draft) outcomes(live *fsm.Deployment, imageData []string) (all []*fsm.Deployment) {
	if in.Next.Artifact != nil {
		return []*fsm.Deployment{in.Next.Keeping()}
	}
	image, site := in.Next.WithImageData(imageData), *in.Next
	image.Artifact, site.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage}, &fsm.Artifact{Kind: fsm.ArtifactStatic}
	switch known := in.Unread == nil; {
	case in.Kind == fsm.ArtifactStatic:
		return []*fsm.Deployment{&site}
	case in.Kind == fsm.ArtifactImage && known, image.HasVolumes():
		return []*fsm.Deployment{image}
	case known && live != nil && live.IsImage():
		return []*fsm.Deployment{image}
	case known:
		return []*fsm.Deployment{&site}
	}
	everywhere := *image
	everywhere.Spec.Replicas = cmp.Or(in.Queued.Spec.Replicas, fsm.ReplicasAll)
	site.Spec.Replicas = in.Queued.Spec.Replicas
	return []*fsm.Deployment{image, &everywhere, &site}
}

// followsAnother reports whether another deployment may go live before the planned deployment starts.
func followsAnother(state *fsm.State, plan api.Plan) bool {
	return slices.ContainsFunc(plan.Waits, func(w api.PlanDeployment) bool { return !state.Deployment(w.ID).Preview })
}

// planAffectedDeployments adds the deployments that the new one would replace, wait for or cancel.
func planAffectedDeployments(plan *api.Plan, state *fsm.State, project *fsm.Project) {
	if d := state.ActiveOf(project); d != nil && !plan.Preview {
		active := Planned(d)
		plan.Replaces, plan.Restricted = &active, d.Spec.Edge.Access.Restricted()
	}
	for d := range state.NumberedIn(fsm.StatusRunning) {
		if d.Project == project.Name {
			plan.Waits = append(plan.Waits, Planned(d))
		}
	}
	latest := state.Settings().Queue == "latest"
	for d := range state.DeploymentsIn(fsm.StatusQueued) {
		switch {
		case d.Project != project.Name:
		case latest && !plan.Preview && !d.Preview:
			plan.Cancels = append(plan.Cancels, Planned(d))
		default:
			plan.Waits = append(plan.Waits, Planned(d))
		}
	}
}

func Planned(d *fsm.Deployment) api.PlanDeployment {
	return api.PlanDeployment{ID: d.ID, Number: d.Number, Label: d.Source.Label, Status: d.Status, Nodes: d.Targets, OnlyDatabases: d.OnlyDatabases()}
}

// planContainers adds the containers that the new deployment stops, and whether they must stop before the new
// containers start.
func planContainers(plan *api.Plan, state *fsm.State, project *fsm.Project, in Draft) {
	planOwnHostOnly(plan, state, project, in)
	active := state.ActiveOf(project)
	if active == nil || !active.IsImage() {
		return
	}
	stopFirst := in.Exclusive && in.Kind != fsm.ArtifactStatic
	others := false // whether some containers keep serving in the meantime
	for _, i := range state.WithServices(active).Instances {
		shared := stopFirst && slices.Contains(plan.Nodes, i.Node)
		if plan.Preview && !shared {
			// A preview stops a container only if the two would share an exclusive volume.
			continue
		}
		plan.Stops = append(plan.Stops, api.PlanContainer{Node: i.Node, Deployment: active.ID, Number: active.Number})
		plan.StopFirst = plan.StopFirst || shared
		others = others || !shared
	}
	if plan.StopFirst && !others {
		h := in.Next.Spec.Health
		plan.DownAtMost = min(active.Spec.Container.StopGrace+h.StartPeriod+fsm.Millis(h.Retries)*(h.Interval+h.Timeout), fsm.Longest)
	}
}

// planOwnHostOnly adds the previews and on-demand deployments that must stop for a new deployment with exclusive
// volumes. The new volumes are not known here, so it lists every such deployment that has volumes.
func planOwnHostOnly(plan *api.Plan, state *fsm.State, project *fsm.Project, in Draft) {
	if plan.Preview || !in.Exclusive || in.Kind == fsm.ArtifactStatic {
		return
	}
	for d := range state.DeploymentsOf(project.Name, 0) {
		if d.Status == fsm.StatusActive || !d.Live() || !d.IsImage() || len(d.Spec.Container.Volumes) == 0 {
			continue
		}
		for _, i := range d.Instances {
			if slices.Contains(plan.Nodes, i.Node) {
				plan.Stops = append(plan.Stops, api.PlanContainer{Node: i.Node, Deployment: d.ID, Number: d.Number})
				plan.StopFirst = true
			}
		}
	}
}

// ForCompose removes the release command and the mounts of the project file from a plan, because a Compose application ignores them.
func ForCompose(plan api.Plan) api.Plan {
	plan.Release, plan.Changes = nil, slices.DeleteFunc(plan.Changes, func(c api.PlanChange) bool {
		return !c.Warning && (c.Kind == api.ChangeVolume && c.Action != api.PlanRemove || c.Kind == api.ChangeSetting && c.Name == "release")
	})
	return plan
}
