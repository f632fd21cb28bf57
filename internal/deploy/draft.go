package deploy

import (
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// Draft is a deployment to plan.
type Draft struct {
	Queued *fsm.Deployment  // the deployment as queued, from which the leader chooses nodes
	Next   *fsm.Deployment  // the deployment with its project file applied, if the file is known
	Kind   fsm.ArtifactKind // "" if unknown
	// Unread lists the kinds of change that a project file may still make once it is read. It is nil if there is no
	// Unread file.
	Unread []api.ChangeKind
	// Exclusive is true if the deployment has volumes that it cannot share, even if next does not list them.
	Exclusive bool
}

// Placeholders returns dummy values for variables, which differ from all stored values.
func Placeholders(env map[string]string) map[string]fsm.Sealed {
	out := map[string]fsm.Sealed{}
	for name := range env {
		out[name] = fsm.Sealed{}
	}
	return out
}

// NewDraft returns the deployment that cmd, the command of the request r, would queue. file is its project file, nil if unknown.
func NewDraft(state *fsm.State, r api.Deploy, cmd fsm.DeploymentCreate, kind fsm.ArtifactKind, file *api.Spec) Draft {
	d := &fsm.Deployment{Project: cmd.Project, Source: cmd.Source, Spec: cmd.Spec}
	d.Preview, d.Environment, d.SetBy, d.Spec.Env = r.Preview, r.Environment, cmd.SetBy, map[string]fsm.Sealed{}
	d.Spec.Container.DefaultLimits = state.Settings().DefaultLimits()
	if p := state.Project(d.Project); p != nil {
		maps.Copy(d.Spec.Env, p.Env)
	}
	maps.Copy(d.Spec.Env, cmd.Spec.Env)
	next := *d
	in := Draft{Queued: d, Next: &next, Kind: kind}
	switch {
	case d.IsImage():
		in.Kind = fsm.ArtifactImage
	case r.Complete:
	case file != nil:
		next.Spec, _ = r.Spec.OverFile(*file, d)
		next.Spec.Env, _ = d.MergeFileEnv(Placeholders(file.Env), nil)
	default:
		in.Unread = []api.ChangeKind{api.ChangeVariable, api.ChangeSetting}
		if r.Spec.Volumes == nil {
			in.Unread = append(in.Unread, api.ChangeVolume)
		}
		if r.Spec.Edge == nil || r.Spec.Edge.Access == nil {
			in.Unread = append(in.Unread, api.ChangeAccess)
		}
		if live := state.ActiveOf(state.Project(d.Project)); live != nil && !d.Preview {
			assumeSameFile(&next, live, r.Spec)
		}
	}
	return in
}

// assumeSameFile plans as if the project file were unchanged, to avoid false warnings. It copies the settings that the
// live deployment took from its project file to next, except for access rules.
func assumeSameFile(next, live *fsm.Deployment, asked api.Spec) {
	spec, setBy := declared(live)
	access := next.Spec.Edge.Access
	next.Spec = asked.Over(next.Spec.WithKeys(spec, slices.DeleteFunc(setBy.Keys(fsm.SetByFile), func(key string) bool { return key == "domains" })...))
	next.Spec.Edge.Access = access
	for name, value := range spec.Env {
		if _, set := next.Spec.Env[name]; !set && setBy[fsm.EnvKey(name)] == fsm.SetByFile {
			next.Spec.Env[name] = value
		}
	}
}

// Changes returns the differences from the live deployment.
func (in Draft) Changes(state *fsm.State) []api.PlanChange {
	_, left := in.imageData(state.ActiveOf(state.Project(in.Next.Project)))
	changes := append(Changes(state, in.Next, in.Unread...), LeftData(left)...)
	if in.Kind == fsm.ArtifactStatic {
		return changes
	}
	if next := in.Next; !next.ServicesKnown() && !next.Preview { // a single container that is not built yet
		changes = append(changes, OmittedByHook(state, state.ActiveOf(state.Project(next.Project)), next.Spec, fsm.Service{Spec: next.Spec}.VolumeUses())...)
	}
	return append(changes, defaultLimitChanges(state, in.Next)...)
}

// imageData splits the live image's VOLUME paths into those whose data the new deployment keeps (kept) and those whose
// data it does not get (left). If the new image is unknown, it is assumed to declare the same paths.
func (in Draft) imageData(live *fsm.Deployment) (kept, left []string) {
	if live == nil || in.Next.Preview {
		return nil, nil
	}
	var paths []string
	for _, v := range live.Spec.Container.ImageData() {
		paths = append(paths, v.Path)
	}
	next := in.Next.WithImageData(paths)
	if in.knowsImage() {
		next = in.Next.Keeping()
	}
	for _, v := range live.Spec.Container.ImageData() {
		if in.Kind != fsm.ArtifactStatic && slices.Contains(next.Spec.Container.Volumes, v) {
			kept = append(kept, v.Path)
		} else {
			left = append(left, v.Path)
		}
	}
	return kept, left
}

// knowsImage reports whether the VOLUME paths of the new image are known.
func (in Draft) knowsImage() bool {
	a := in.Next.Artifact
	return a != nil && a.Image != nil && a.Image.Declares != nil
}

func Redeployment(d *fsm.Deployment) Draft {
	if d.Artifact == nil { // a Compose application has no artifact of its own; its services run images
		return Draft{Queued: d, Next: d, Kind: fsm.ArtifactImage}
	}
	return Draft{Queued: d, Next: d, Kind: d.Artifact.Kind}
}

func OperationChanges(state *fsm.State, d *fsm.Deployment) []api.PlanChange {
	_, setBy := declared(state.Deployment(d.RollbackOf))
	return Operation(state, d, setBy.Keys(fsm.SetByFile))
}
