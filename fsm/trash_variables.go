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

// RunningVariables returns the values that the project's current data was last used with, which can differ from the project's: they may be
// from a flag, or have been changed since. It omits those of the project file, which a restore does not affect.
func (s *State) RunningVariables(p *Project) map[string]Sealed {
	live := s.ActiveOf(p)
	if live == nil {
		return nil
	}
	env, restored := live.OwnEnv(), p.RestoredVariables(live)
	maps.DeleteFunc(env, func(name string, _ Sealed) bool {
		return live.SetBy[EnvKey(name)] == SetByFile || slices.Contains(restored, name)
	})
	return env
}

// conflicts returns the values of p that differ from the deleted ones. The running value takes precedence, because the data may need it.
func (b TrashRestore) conflicts(s *State, p *Project) map[string]Sealed {
	entries := slices.DeleteFunc(s.trashOf(p.Name), func(e *TrashEntry) bool { return !slices.Contains(b.IDs, e.ID) })
	out := map[string]Sealed{}
	for _, env := range []map[string]Sealed{p.Env, s.RunningVariables(p)} {
		for _, name := range differingVariables(env, entries) {
			if !b.Same[name].equal(env[name]) && !b.SameRunning[name].equal(env[name]) {
				out[name] = env[name]
			}
		}
	}
	return out
}

// variables returns the deletedVariables that the restore sets.
func (b TrashRestore) variables(s *State) map[string]Sealed {
	env := b.deletedVariables(s)
	if p := s.Project(b.Project); p != nil {
		conflicts := b.conflicts(s, p)
		maps.DeleteFunc(env, func(name string, _ Sealed) bool {
			_, has := p.Env[name]
			_, differs := conflicts[name]
			return differs && !b.ReplaceVariables || !differs && has
		})
	}
	return env
}

// restoreVariables sets the restored variables, and returns the values that they replace.
func (t *tx) restoreVariables(cmd Command, b TrashRestore) (former map[string]Sealed, err error) {
	s := t.state()
	env, running := b.variables(s), s.RunningVariables(s.Project(b.Project))
	if len(env) == 0 {
		return nil, nil
	}
	if b.ReplaceVariables {
		former = b.conflicts(s, s.Project(b.Project))
	}
	if _, err := applyProjectEnv(t, cmd, ProjectEnv{Project: b.Project, Set: env}); err != nil {
		return nil, err
	}
	p := *t.state().Project(b.Project)
	p.EnvChanged = maps.Clone(p.EnvChanged)
	for name := range env {
		change := p.EnvChanged[name]
		value, has := running[name]
		change.Restored = !has || former[name].equal(value)
		p.EnvChanged[name] = change
	}
	put(t, tableProjects, &p, &p.Indexes)
	return former, nil
}

// RestoredVariables returns the sorted names of the variables that were restored from the trash after live got
// its variables, and that it lacks. Its services must not start without them. If live is nil, p may be too.
func (p *Project) RestoredVariables(live *Deployment) []string {
	if live == nil || live.OnlyDatabases() {
		return nil
	}
	return slices.DeleteFunc(sortedKeys(p.EnvChanged), func(name string) bool { return !p.EnvChanged[name].Restored || !p.changedSince(name, live.EnvSince()) })
}

// StartCommand returns the command that starts a stopped project. live may be nil.
func (p *Project) StartCommand(live *Deployment) string {
	if len(p.RestoredVariables(live)) > 0 {
		return "kontiki env apply " + p.Name
	}
	return "kontiki start " + p.Name
}

// checkRestoredVariables returns an error if a start would use restored data without its variables.
func (s *State) checkRestoredVariables(project string) error {
	p := s.Project(project)
	names := p.RestoredVariables(s.ActiveOf(p))
	if len(names) == 0 {
		return nil
	}
	err := errs.New(errs.Conflict, "the data of project %q was restored from the trash, and would start with outdated values of %s", p.Name, strings.Join(names, ", "))
	if p.Stopped() {
		return err.WithHint("deploy it, or start it with: kontiki env apply %s", p.Name)
	}
	return err.WithHint("deploy it or run `kontiki env apply %s`, and then try again", p.Name)
}

// CheckOneOff returns an error if a job or a command of the live deployment could use restored data without its variables. While all
// services run, the restore has replaced none of their data. An added database has its own variables.
func (s *State) CheckOneOff(w *Deployment) error {
	if w.Preview || w.Attached != "" || !slices.ContainsFunc(s.ActiveWorkloads(s.Project(w.Project)), func(o *Deployment) bool { return o.Stopped }) {
		return nil
	}
	return s.checkRestoredVariables(w.Project)
}

// checkDatabaseClients returns an error if starting a database on existing data would give it to a running application that lacks the
// variables that were restored.
func (s *State) checkDatabaseClients(p *Project) error {
	names := p.RestoredVariables(s.ActiveOf(p))
	if len(names) == 0 || !slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool { return w.Attached == "" && !w.Stopped }) {
		return nil
	}
	return errs.New(errs.Conflict, "the data of project %q was restored from the trash, and its application would use it with outdated values of %s", p.Name, strings.Join(names, ", ")).
		WithHint("run `kontiki env apply %s` or `kontiki stop %[1]s`, and then try again", p.Name)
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
	conflicts := sortedKeys(b.conflicts(s, p))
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
