package fsm

import (
	"cmp"
	"maps"
	"slices"
)

// envSince gives the log index from which on changes of its project's variables are not in a deployment; 0 when nobody knows any more. Times
// would not do: they are of the clocks of whichever nodes took the changes.
func (s *State) envSince(d *Deployment) uint64 {
	for d.EnvIndex == 0 && d.RollbackOf != "" {
		if d = s.Deployment(d.RollbackOf); d == nil {
			return 0
		}
	}
	return d.EnvSince()
}

// EnvSince gives the log index as of which the deployment has its project's variables.
func (d *Deployment) EnvSince() uint64 { return cmp.Or(d.EnvIndex, d.CreateIndex) }

// PendingEnv gives the names of the project's variables that a deployment does not have as they are now, sorted. Variables that a
// deployment brings itself go before the project's, so only a change since then counts, or a name that is missing. A change in the entry that
// made the deployment may have come after it, and counts. Sealed values are not compared: after a rotation equal ones differ.
func (s *State) PendingEnv(p *Project, d *Deployment) []string {
	var out []string
	since := s.envSince(d)
	for name := range p.Env {
		if _, has := d.Spec.Env[name]; !has || p.changedSince(name, since) {
			out = append(out, name)
		}
	}
	for name, c := range p.EnvChanged {
		if _, has := d.Spec.Env[name]; has && c.Removed && p.changedSince(name, since) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

func (p *Project) changedSince(name string, index uint64) bool {
	c, known := p.EnvChanged[name]
	return known && c.Index >= index
}

// CurrentEnv returns the variables of d with all later changes to the project's variables applied.
func (s *State) CurrentEnv(p *Project, d *Deployment) map[string]Sealed {
	env := maps.Clone(d.Spec.Env)
	for _, name := range s.PendingEnv(p, d) {
		if v, has := p.Env[name]; has {
			env = envOver(env, map[string]Sealed{name: v})
		} else {
			delete(env, name)
		}
	}
	return env
}
