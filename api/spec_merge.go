package api

import "kontiki/fsm"

// WithDefaults returns the complete spec that s describes on its own: the fields that it sets, and the default for
// every other field. Like Over, it does not apply Env.
func (s Spec) WithDefaults() fsm.Spec { return s.Over(fsm.DefaultSpec()) }

// OverFile returns the spec that d has once its project file has been read, without variables, and the origin of each
// setting. s is the request that created d. The layers are, from lowest to highest precedence: the spec of d without the
// settings that came from an earlier project file; the new file; the inherited settings with which an earlier request
// overrode the earlier file; and s.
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
	return spec, setBy
}
