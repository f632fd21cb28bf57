package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
)

// envSince returns the log index at which the deployment copied the project's variables, or 0 if that is no longer
// known. Timestamps would not work, because they come from different nodes' clocks.
func (s *State) envSince(d *Deployment) uint64 {
	for d.EnvIndex == 0 && d.RollbackOf != "" {
		if d = s.Deployment(d.RollbackOf); d == nil {
			return 0
		}
	}
	return d.EnvSince()
}

// EnvSince returns the log index at which the deployment copied its project's variables.
func (d *Deployment) EnvSince() uint64 { return cmp.Or(d.EnvIndex, d.CreateIndex) }

// PendingEnv returns the sorted names of the project's variables that are out of date in a deployment. A deployment's own
// variables override the project's, so only missing names and later changes count. A change in the log entry that created
// the deployment also counts, because the change may have been applied after the deployment was created. Encrypted values
// are not compared, because equal values have different ciphertexts after a key rotation.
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

// CurrentEnv returns the variables of d with all later changes to the project's variables applied, and without
// the URLs of attached databases.
func (s *State) CurrentEnv(p *Project, d *Deployment) map[string]Sealed {
	env := d.OwnEnv()
	for _, name := range s.PendingEnv(p, d) {
		if v, has := p.Env[name]; has {
			env = envOver(env, map[string]Sealed{name: v})
		} else {
			delete(env, name)
		}
	}
	return env
}

// VariableUse lists the variables that a Compose application refers to.
type VariableUse struct {
	Names []string `cbor:"names,omitempty"` // sorted; they need not be set
}

// Uses reports whether a variable of the project can reach one of the deployment's services.
func (d *Deployment) Uses(variable string) bool {
	if d.VariableUse == nil {
		return true
	}
	_, found := slices.BinarySearch(d.VariableUse.Names, variable)
	return found
}

// VariableReveal records in the audit log that a variable's value was read. It changes nothing else.
type VariableReveal struct {
	Project string `cbor:"project"`
	Name    string `cbor:"name"`
}

// Kind implements Body.
func (VariableReveal) Kind() Kind { return "project.reveal_variable" }

func (b VariableReveal) changes(*State) []string { return []string{clip(b.Name)} }

// SourceReveal is like VariableReveal for the live deployment's compose file, which may contain values.
type SourceReveal struct {
	Project string `cbor:"project"`
}

// Kind implements Body.
func (SourceReveal) Kind() Kind { return "project.reveal_compose_file" }

func init() {
	registerAt(Level9, true, func(t *tx, _ Command, _ VariableReveal) (any, error) { return nil, t.state().CheckReveal() }, func(b VariableReveal) string { return b.Project })
	registerAt(Level9, true, func(t *tx, _ Command, _ SourceReveal) (any, error) { return nil, t.state().CheckReveal() }, func(b SourceReveal) string { return b.Project })
}

// CheckReveal returns an error unless the cluster allows revealing variables.
func (s *State) CheckReveal() error {
	if s.Settings().RevealVariables {
		return nil
	}
	return errs.New(errs.Policy, "this cluster does not allow revealing the values of variables").
		WithHint("an administrator can allow it: kontiki settings set reveal_variables=true")
}
