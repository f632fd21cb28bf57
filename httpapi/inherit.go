package httpapi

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
}

// inheritance holds the settings that a new deployment starts with, before the request's settings are
// applied.
type inheritance struct {
	from  string // deployment ID; "" for the defaults
	spec  fsm.Spec
	setBy fsm.SetBy
}

// inherited resolves Deploy.Inherit. It catches up with the leader first, because a stale state could bring back old
// access rules.
func (s *server) inherited(c *call, in api.Deploy) (inheritance, error) {
	if in.Inherit == "" {
		return inheritance{spec: fsm.DefaultSpec()}, nil
	}
	if err := s.catchUp(c); err != nil {
		return inheritance{}, err
	}
	project, id := c.Param("project"), ""
	if in.Inherit != api.InheritLive {
		var err error
		if id, err = s.rollbackTarget(c, project, in.Inherit); err != nil {
			return inheritance{}, errs.From(err).WithField("inherit")
		}
	}
	state := s.Replica.State()
	base := state.Deployment(id)
	if id == "" {
		base = upcoming(state, project)
	}
	return inherit(state, base, in.Preview), nil
}

// upcoming returns the deployment that will be live once the project's queue is empty, nil if there is none.
func upcoming(state *fsm.State, project string) *fsm.Deployment {
	for d := range state.DeploymentsOf(project, 0) {
		if d.Status == fsm.StatusActive || !d.Preview && !d.Status.Terminal() {
			return d
		}
	}
	return nil
}

// inherit returns the settings that a new deployment of the same project inherits from base, which may be nil.
func inherit(state *fsm.State, base *fsm.Deployment, preview bool) inheritance {
	if base == nil {
		return inheritance{spec: fsm.DefaultSpec()}
	}
	project := state.Project(base.Project)
	spec, setBy := declared(base)
	// A preview mounts the live deployment's volumes only if the request asks for them.
	if preview && !base.Preview {
		spec.Container.Volumes = nil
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
	return inheritance{from: base.ID, spec: spec, setBy: setBy}
}

// declared returns the settings of d that a user specified, without the values that the cluster filled in. It also
// returns a copy of the origin of each setting.
func declared(d *fsm.Deployment) (fsm.Spec, fsm.SetBy) {
	spec, setBy := d.Spec, fsm.SetBy{}
	spec.Container.Volumes = spec.Container.NamedVolumes()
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

// apply adds the inherited variables and setting origins to a command. The command's spec already combines the
// request with the inherited settings.
func (h inheritance) apply(cmd *fsm.DeploymentCreate, level fsm.Level) {
	if h.from == "" {
		return
	}
	for _, key := range h.spec.ChangedKeys(cmd.Spec) {
		delete(h.setBy, key)
	}
	env := map[string]fsm.Sealed{}
	maps.Copy(env, h.spec.Env)
	for name, value := range cmd.Spec.Env {
		env[name] = value
		delete(h.setBy, fsm.EnvKey(name))
	}
	cmd.Spec.Env = env
	if level.Has(feature.InheritedSettings) {
		cmd.Inherits, cmd.SetBy = h.from, h.setBy
	}
}

// inheritForPush makes a push keep every setting that its project file does not name.
func (s *server) inheritForPush(c *call, push *fsm.HookPush) error {
	if !s.Replica.State().Has(feature.InheritedSettings) {
		return nil
	}
	if err := s.catchUp(c); err != nil {
		return err
	}
	state := s.Replica.State()
	h := inherit(state, upcoming(state, push.Project), false)
	if h.from == "" {
		return nil
	}
	for _, key := range h.setBy.Keys(fsm.SetByRequest) { // mark them as inherited, so that the pushed project file can override them
		h.setBy[key] = fsm.SetByInheritance
	}
	push.Spec, push.Inherits, push.SetBy = &h.spec, h.from, &h.setBy
	return nil
}

// encodeRequested returns the request's spec as a deployment stores it.
func encodeRequested(spec api.Spec, inherited bool) ([]byte, error) {
	spec.Env = nil
	b, err := json.Marshal(requested{spec, inherited})
	if err != nil {
		return nil, errs.New(errs.Internal, "failed to encode the spec: %w", err)
	}
	return b, nil
}
