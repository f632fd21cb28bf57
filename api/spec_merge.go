package api

import "kontiki/fsm"

// WithDefaults returns the complete spec that s describes on its own: the fields that it sets, and the default for
// every other field. Like Over, it does not apply Env.
func (s Spec) WithDefaults() fsm.Spec { return s.Over(fsm.DefaultSpec()) }

// OverFile applies a newly read project file to the deployment d, which was created by the request s. It returns the
// resulting spec, without variables, and the origin of each setting. Later layers override earlier ones:
//
//  1. The spec of d, without the settings that came from the previous project file.
//  2. The new project file.
//  3. Inherited settings that an earlier request set to override the previous project file.
//  4. The request s.
func (s Spec) OverFile(file Spec, d *fsm.Deployment) (fsm.Spec, fsm.SetBy) {
	defaults := fsm.DefaultSpec()
	withFile := file.Over(d.Spec.WithKeys(defaults, d.SetBy.Keys(fsm.SetByFile)...))
	spec := s.Over(withFile.WithKeys(d.Spec, d.SetBy.Keys(fsm.SetByRequest)...))
	spec.Env = nil
	setBy := fsm.SetBy{}
	for _, key := range file.WithDefaults().ChangedKeys(defaults) {
		setBy[key] = fsm.SetByFile
	}
	for _, key := range spec.ChangedKeys(withFile) {
		setBy[key] = fsm.SetByRequest
	}
	if d.Rebuilds != "" { // the file is not new, and a rollback to it may have kept a later schedule and later access rules
		spec.Snapshots, spec.Failover, setBy = d.Spec.Snapshots, d.Spec.Failover, setBy.WithProtection(d.SetBy)
		if d.Spec.Edge.Access.Restricted() {
			spec.Edge.Access = d.Spec.Edge.Access
		}
	}
	return spec, setBy
}
