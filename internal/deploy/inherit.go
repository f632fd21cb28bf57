package deploy

import (
	"encoding/json"
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// requested is the JSON structure stored in fsm.Origin.Requested.
type requested struct {
	api.Spec
	// Inherited is used instead of fsm.Origin.Inherits while the cluster's feature level is below 8.
	Inherited bool `json:"inherited,omitempty"`
	// Promoted is set if the source came from another project. Unlike fsm.Origin.PromotedFrom, it is kept by redeployments.
	Promoted bool `json:"promoted,omitempty"`
}

// Inheritance holds the settings that a new deployment starts with, before the request's settings are
// applied.
type Inheritance struct {
	From  string // deployment ID; "" for the defaults
	Spec  fsm.Spec
	SetBy fsm.SetBy
}

// Upcoming returns the deployment that will be live once the project's queue is empty, nil if there is none.
func Upcoming(state *fsm.State, project string) *fsm.Deployment {
	for d := range state.DeploymentsOf(project, 0) {
		if d.Status == fsm.StatusActive || !d.Preview && !d.Status.Terminal() {
			return d
		}
	}
	return nil
}

// Inherit returns the settings that a new deployment of the same project inherits from base, which may be nil.
func Inherit(state *fsm.State, base *fsm.Deployment, preview bool) Inheritance {
	if base == nil {
		return Inheritance{Spec: fsm.DefaultSpec()}
	}
	project := state.Project(base.Project)
	base = withExpectedFile(base, state.ActiveOf(project))
	spec, setBy := declared(base)
	// A preview mounts the live deployment's volumes only if the request asks for them.
	if preview && !base.Preview {
		spec.Container.Volumes = nil
	}
	// --pull always is meant for one deployment. Otherwise every push could upgrade a database.
	if spec.Compose.Pull == fsm.PullAlways && setBy["compose.pull"] != fsm.SetByFile {
		spec.Compose.Pull = ""
		delete(setBy, "compose.pull")
	}
	if state.CheckBuild(project.Name, spec.Build) != nil {
		spec.Build.Credential, spec.Build.SSH = "", ""
	}
	// A domain that was removed from the project stays removed. Below level 8 no domains are inherited, because an
	// inherited list would replace all of the project's domains.
	spec.Domains = slices.DeleteFunc(slices.Clone(spec.Domains), func(domain string) bool {
		return !base.Status.InVain() && !base.Preview && !slices.Contains(project.Domains, domain) || state.CheckDomainClaim(project.Name, domain) != nil
	})
	if len(spec.Domains) == 0 || !state.Has(feature.InheritedSettings) {
		spec.Domains = nil
	}
	spec.Env = state.CurrentEnv(project, base)
	maps.DeleteFunc(spec.Env, func(name string, _ fsm.Sealed) bool { return fsm.IsSourceFile(name) })
	for name := range spec.Env {
		key := fsm.EnvKey(name)
		if _, ofProject := project.Env[name]; ofProject {
			delete(setBy, key)
		} else if setBy[key] == "" {
			setBy[key] = fsm.SetByInheritance
		}
	}
	return Inheritance{From: base.ID, Spec: spec, SetBy: setBy}
}

// withExpectedFile returns d with the settings that live has from its project file, if d has yet to read its own. A deployment
// without a project file would otherwise inherit neither.
func withExpectedFile(d, live *fsm.Deployment) *fsm.Deployment {
	if live == nil || d.Status.Terminal() || d.Artifact != nil || len(d.Members) > 0 || len(d.SetBy) > 0 || d.Inherits != "" || len(d.Requested) == 0 || d.Source.Type == fsm.SourceImage {
		return d
	}
	_, setBy := declared(d)
	given := d.Spec.ChangedKeys(fsm.DefaultSpec())
	expected := *d
	expected.Spec.Env = map[string]fsm.Sealed{}
	for _, key := range live.SetBy.Keys(fsm.SetByFile) {
		if !slices.Contains(given, key) {
			expected.Spec, setBy[key] = expected.Spec.WithKeys(live.Spec, key), fsm.SetByFile
		}
	}
	for name, value := range live.Spec.Env {
		if _, set := d.Spec.Env[name]; set {
			delete(setBy, fsm.EnvKey(name))
		} else if setBy[fsm.EnvKey(name)] == fsm.SetByFile {
			expected.Spec.Env[name] = value
		}
	}
	maps.Copy(expected.Spec.Env, d.Spec.Env)
	expected.SetBy = setBy
	return &expected
}

// declared returns the settings of d that a user specified, without the values that the cluster filled in. It also
// returns a copy of the origin of each setting.
func declared(d *fsm.Deployment) (fsm.Spec, fsm.SetBy) {
	spec, setBy := d.Spec, fsm.SetBy{}
	spec.Container.Volumes, spec.Container.DefaultLimits = spec.Container.NamedVolumes(), fsm.Resources{}
	// Reset a replica count that is the default or was set by scaling. fsm.State.KeepsScale carries a scaled count over
	// separately.
	if d.Scaled || d.Artifact != nil && spec.Replicas == d.DefaultReplicas() {
		spec.Replicas = fsm.ReplicasAuto
	}
	maps.Copy(setBy, d.SetBy)
	spec = spec.WithKeys(fsm.DefaultSpec(), setBy.Keys(fsm.SetByProcfile)...)
	maps.DeleteFunc(setBy, func(_ string, by fsm.Setter) bool { return by == fsm.SetByProcfile })
	var asked requested
	if d.SetBy != nil || d.Inherits != "" || d.Source.Type == fsm.SourceImage || json.Unmarshal(d.Requested, &asked) != nil || asked.Inherited {
		return spec, setBy
	}
	// The origins were not recorded, so assume that every setting that the request did not set came from the
	// project file.
	own := asked.WithDefaults()
	for _, key := range own.ChangedKeys(fsm.DefaultSpec()) {
		setBy[key] = fsm.SetByRequest
	}
	for _, key := range own.ChangedKeys(spec) {
		setBy[key] = fsm.SetByFile
	}
	return spec, setBy
}

// Apply adds the inherited variables and setting origins to a command. The command's spec already combines the
// request with the inherited settings.
func (h Inheritance) Apply(cmd *fsm.DeploymentCreate, level fsm.Level) {
	if h.From == "" {
		return
	}
	for _, key := range h.Spec.ChangedKeys(cmd.Spec) {
		delete(h.SetBy, key)
	}
	env := map[string]fsm.Sealed{}
	maps.Copy(env, h.Spec.Env)
	for name, value := range cmd.Spec.Env {
		env[name] = value
		delete(h.SetBy, fsm.EnvKey(name))
	}
	cmd.Spec.Env = env
	if level.Has(feature.InheritedSettings) {
		cmd.Inherits, cmd.SetBy = h.From, h.SetBy
	}
}

// EncodeRequested returns the request's spec as a deployment stores it.
func EncodeRequested(spec api.Spec, inherited bool) ([]byte, error) {
	spec.Env = nil
	b, err := json.Marshal(requested{Spec: spec, Inherited: inherited})
	if err != nil {
		return nil, errs.New(errs.Internal, "failed to encode the spec: %w", err)
	}
	return b, nil
}
