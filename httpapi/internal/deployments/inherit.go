package deployments

import (
	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/deploy"
)

// inherited resolves Deploy.Inherit. It catches up with the leader first, because a stale state could bring back old
// access rules.
func (s *Handlers) inherited(c *rest.Call, in api.Deploy) (deploy.Inheritance, error) {
	if in.Inherit == "" {
		return deploy.Inheritance{Spec: fsm.DefaultSpec()}, nil
	}
	if err := c.CatchUp(); err != nil {
		return deploy.Inheritance{}, err
	}
	project, id := c.Param("project"), ""
	if in.Inherit != api.InheritLive {
		var err error
		if id, err = s.rollbackTarget(c, project, in.Inherit); err != nil {
			return deploy.Inheritance{}, errs.From(err).WithField("inherit")
		}
	}
	state := c.Replica.State()
	base := state.Deployment(id)
	if id == "" {
		base = deploy.Upcoming(state, project)
	}
	return deploy.Inherit(state, base, in.Preview), nil
}

// inheritForPush makes a push keep every setting that its project file does not name.
func (s *Handlers) inheritForPush(c *rest.Call, push *fsm.HookPush) error {
	if !c.Replica.State().Has(feature.InheritedSettings) {
		return nil
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	h := deploy.Inherit(state, deploy.Upcoming(state, push.Project), false)
	if h.From == "" {
		return nil
	}
	for _, key := range h.SetBy.Keys(fsm.SetByRequest) { // mark them as inherited, so that the pushed project file can override them
		h.SetBy[key] = fsm.SetByInheritance
	}
	push.Spec, push.Inherits, push.SetBy = &h.Spec, h.From, &h.SetBy
	return nil
}
