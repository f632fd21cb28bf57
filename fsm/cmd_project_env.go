package fsm

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/internal/base/feature"
)

// ProjectEnv changes the project's variables, which apply to future deployments.
type ProjectEnv struct {
	Project string            `cbor:"project"`
	Set     map[string]Sealed `cbor:"set,omitempty"`
	Unset   []string          `cbor:"unset,omitempty"`
}

// Kind implements Body.
func (ProjectEnv) Kind() Kind { return "project.env" }

// Needs implements Demanding.
func (b ProjectEnv) Needs() Level { return levelOfEnv(b.Set) }

func init() {
	register(true, applyProjectEnv, func(b ProjectEnv) string { return b.Project })
}

// EnvChange records the last change to a variable.
type EnvChange struct {
	By      string `json:"by"`
	At      Time   `json:"at"`
	Index   uint64 `json:"index"` // log index
	Removed bool   `json:"removed,omitempty"`
	// Restored is set if the value came from the trash, together with data that may need it, or replaced such a value before it was deployed.
	Restored bool `json:"restored,omitempty" level:"9,optional"`
}

// keepRemovedEnv is how long the record of a variable's removal is kept at least.
const keepRemovedEnv = Time(30 * 24 * 60 * 60 * 1000)

// envChanged returns the project's EnvChanged map, updated for a change.
func (t *tx) envChanged(p *Project, b ProjectEnv, by string) map[string]EnvChange {
	out := map[string]EnvChange{}
	for name, c := range p.EnvChanged {
		if !c.Removed || c.At+keepRemovedEnv > t.now || t.has(feature.LastingRemovals) && t.state().retainsVariable(p, name) {
			out[name] = c
		}
	}
	restored := p.RestoredVariables(t.state().ActiveOf(p))
	for name := range b.Set {
		out[name] = EnvChange{By: by, At: t.now, Index: t.index, Restored: slices.Contains(restored, name)}
	}
	for _, name := range b.Unset {
		if _, was := p.Env[name]; was {
			out[name] = EnvChange{By: by, At: t.now, Index: t.index, Removed: true, Restored: slices.Contains(restored, name)}
		}
	}
	return out
}

// retainsVariable reports whether a deployment that is live, or can become live, has a variable.
func (s *State) retainsVariable(p *Project, name string) bool {
	for d := range s.DeploymentsOf(p.Name, 0) {
		if _, has := d.Spec.Env[name]; has && !d.GivenUp() {
			return true
		}
	}
	return false
}

func applyProjectEnv(t *tx, cmd Command, b ProjectEnv) (any, error) {
	p := t.state().Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	env, err := b.applyTo(p.Env, t.level())
	if err = cmp.Or(err, t.state().checkDatabaseVariables(p.Name, b.Set, nil)); err != nil {
		return nil, err
	}
	c := *p
	c.Env, c.UpdatedAt = env, t.now
	if t.has(feature.VariableHistory) {
		c.EnvChanged = t.envChanged(p, b, cmd.Actor)
	}
	put(t, tableProjects, &c, &c.Indexes)
	return nil, nil
}

// applyTo returns a copy of the variables with the changes applied.
func (b ProjectEnv) applyTo(old map[string]Sealed, level Level) (map[string]Sealed, error) {
	for _, name := range b.Unset {
		if err := level.checkEnvName("unset", name); err != nil {
			return nil, err
		}
		if _, both := b.Set[name]; both {
			return nil, invalid("unset", "%s is both set and unset", name).WithHint("either set the variable or unset it, but not both")
		}
	}
	env := envOver(old, b.Set)
	for _, name := range b.Unset {
		delete(env, name)
	}
	return env, checkEnv(env, level)
}

// envOver returns a new map with the values of base, overridden by those of top, or nil if both are empty.
func envOver(base, top map[string]Sealed) map[string]Sealed {
	if len(base)+len(top) == 0 {
		return nil
	}
	out := make(map[string]Sealed, len(base)+len(top))
	maps.Copy(out, base)
	maps.Copy(out, top)
	return out
}
