package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
)

// deletedVariables returns the entries' variables. The first entry with a name provides its value.
func (b TrashRestore) deletedVariables(s *State) (env map[string]Sealed) {
	for _, id := range b.IDs {
		if e := s.TrashEntry(id); e != nil && e.Project == b.Project {
			env = envOver(e.Env, env)
		}
	}
	return env
}

// variables returns the deletedVariables that the restore sets.
func (b TrashRestore) variables(s *State) map[string]Sealed {
	env := b.deletedVariables(s)
	if p := s.Project(b.Project); p != nil {
		for name, value := range p.Env {
			if !b.ReplaceVariables || b.Same[name].equal(value) || env[name].equal(value) {
				delete(env, name)
			}
		}
	}
	return env
}

// formerVariables returns the project's values that the restore replaces.
func (b TrashRestore) formerVariables(s *State) map[string]Sealed {
	env, former := b.variables(s), maps.Clone(s.Project(b.Project).Env)
	maps.DeleteFunc(former, func(name string, _ Sealed) bool { _, set := env[name]; return !set })
	return former
}

// checkVariables returns an error if the restore would separate a volume from the values that its data may need, unless the user has chosen that.
func (b TrashRestore) checkVariables(s *State, entries []*TrashEntry) error {
	mixed := slices.ContainsFunc(entries, func(e *TrashEntry) bool { // a key rotation makes equal values differ
		return e.ProjectIndex != entries[0].ProjectIndex || e.EnvIndex != entries[0].EnvIndex
	})
	chosen := b.variables(s)
	if b.ReplaceVariables { // a value that the project already has must not displace another entry's either
		chosen = b.deletedVariables(s)
	}
	if names := differingVariables(chosen, entries); mixed && len(names) > 0 {
		return errs.New(errs.Conflict, "the entries are from different deletions, and may have different values for %s", strings.Join(names, ", ")).
			WithField("ids").WithHint("first restore the entry whose values you need, such as the database's, and then the others with --keep-variables, which discards their values")
	}
	p := s.Project(b.Project)
	if p == nil {
		return nil
	}
	conflicts := slices.DeleteFunc(differingVariables(p.Env, entries), func(name string) bool { return b.Same[name].equal(p.Env[name]) })
	if len(conflicts) > 0 && !b.KeepVariables && !b.ReplaceVariables {
		return errs.New(errs.Conflict, "project %q has new values for %s, but the restored data may need the deleted ones", p.Name, strings.Join(conflicts, ", ")).
			WithField("keep_variables").WithHint("to restore the deleted values, add --replace-variables; the new ones go to the trash with any volumes that are replaced. " +
			"To discard the deleted values permanently, add --keep-variables")
	}
	if len(conflicts) > 0 && b.ReplaceVariables {
		if err := checkReplaceable(p, entries, conflicts); err != nil {
			return err
		}
	}
	if err := checkEnv(envOver(p.Env, b.variables(s)), s.Level()); err != nil {
		return errs.New(errs.Conflict, "cannot restore the deleted project's variables: %w", err).WithHint("remove unused variables first: kontiki env unset")
	}
	return nil
}

// checkReplaceable returns an error if data that was written with the project's values of the named variables would be in use after they are replaced.
func checkReplaceable(p *Project, entries []*TrashEntry, names []string) *errs.Error {
	for _, r := range p.Volumes {
		if !slices.ContainsFunc(entries, func(e *TrashEntry) bool { return e.Name == r.Name }) {
			return errs.New(errs.Conflict, "volume %q would stay in use, and its data may need the current values of %s", r.Name, strings.Join(names, ", ")).WithField("ids").
				WithHint("add the ID of an entry that replaces it, or first move it to the trash, where it keeps those values: kontiki volume delete %s %s", p.Name, r.Name)
		}
	}
	for _, e := range entries {
		if e.ProjectIndex == p.CreateIndex && slices.ContainsFunc(names, func(name string) bool { _, has := e.Env[name]; return !has }) {
			return errs.New(errs.Conflict, "the data of trash entry %s may need the current values of %s", e.ID, strings.Join(names, ", ")).WithField("ids").
				WithHint("restore the other entries first. If this one does not need those values, restore it afterwards with --keep-variables")
		}
	}
	return nil
}

// differingVariables returns the sorted names of the variables in env for which an entry has another value.
func differingVariables(env map[string]Sealed, entries []*TrashEntry) []string {
	return slices.DeleteFunc(sortedKeys(env), func(name string) bool {
		return !slices.ContainsFunc(entries, func(e *TrashEntry) bool {
			deleted, found := e.Env[name]
			return found && !deleted.equal(env[name])
		})
	})
}

// keepInTrash stores values that a project no longer has with its volumes in the trash, whose data may need them. An entry keeps
// the values that it has.
func (t *tx) keepInTrash(project string, former map[string]Sealed) {
	for _, old := range t.state().trashOf(project) {
		if e := *old; !t.state().ProjectDeleted(old) && !e.Purging && !e.FromContainer() {
			if e.Env = envOver(former, old.Env); len(e.Env) > len(old.Env) {
				e.EnvIndex = cmp.Or(e.EnvIndex, t.index)
				put(t, tableTrash, &e, &e.Indexes)
			}
		}
	}
}
