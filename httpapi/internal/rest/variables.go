package rest

import (
	"bytes"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// SameValue reports whether two encrypted values of a variable are equal.
func (c *Call) SameValue(name string, a, b fsm.Sealed) bool {
	if a.Key != "" && a.Key == b.Key && bytes.Equal(a.Box, b.Box) {
		return true
	}
	x, errX := c.Unseal("env/"+name, a)
	y, errY := c.Unseal("env/"+name, b)
	return errX == nil && errY == nil && x == y
}

// CheckRestoredValues returns an error if env contradicts values that came from the trash and have not been applied. A pipeline
// that sets its own would otherwise discard a key, or use the restored data without it.
func (c *Call) CheckRestoredValues(project string, env map[string]fsm.Sealed) error {
	state := c.Replica.State()
	p := state.Project(project)
	names := slices.DeleteFunc(p.RestoredVariables(state.ActiveOf(p)), func(name string) bool {
		value, given := env[name]
		restored, kept := p.Env[name]
		return !given || !kept || c.SameValue(name, value, restored)
	})
	if len(names) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "the data of project %q was restored from the trash with other values for %s, which it may need", project, strings.Join(names, ", ")).
		WithHint("apply them first: kontiki env apply %s. To discard them permanently instead, run: kontiki env unset %[1]s %s", project, strings.Join(names, " "))
}
