package fsm

import (
	"maps"
	"slices"

	"kontiki/errs"
)

// ImportedEnv has the variables of a ProjectImport's deployments. Each replica is a deployment, so their own copies could exceed the
// size limit of a command.
type ImportedEnv struct {
	// Names and Values have each distinct variable at the same index.
	Names  []string `cbor:"names"`
	Values []Sealed `cbor:"values"`
	// Indexes lists the variables of each deployment.
	Indexes [][]int `cbor:"indexes"`
}

// Compact moves the deployments' variables to Env, which requires Level9.
func (b *ProjectImport) Compact() {
	b.Env, b.Deployments = &ImportedEnv{}, slices.Clone(b.Deployments)
	seen := map[[3]string]int{}
	for i := range b.Deployments {
		spec := &b.Deployments[i].Spec
		var indexes []int
		for _, name := range slices.Sorted(maps.Keys(spec.Env)) {
			value := spec.Env[name]
			key := [3]string{name, value.Key, string(value.Box)}
			if _, ok := seen[key]; !ok {
				seen[key] = len(b.Env.Names)
				b.Env.Names, b.Env.Values = append(b.Env.Names, name), append(b.Env.Values, value)
			}
			indexes = append(indexes, seen[key])
		}
		spec.Env, b.Env.Indexes = nil, append(b.Env.Indexes, indexes)
	}
}

// expand reverses Compact.
func (b *ProjectImport) expand() error {
	env := b.Env
	if env == nil {
		return nil
	}
	outside := func(n int) bool { return n < 0 || n >= min(len(env.Names), len(env.Values)) }
	if len(env.Indexes) != len(b.Deployments) || slices.ContainsFunc(slices.Concat(env.Indexes...), outside) {
		return errs.New(errs.BadCommand, "the backup of project %q lists invalid variables", clip(b.Project.Name))
	}
	for i, indexes := range env.Indexes {
		spec := &b.Deployments[i].Spec
		spec.Env = make(map[string]Sealed, len(indexes))
		for _, n := range indexes {
			spec.Env[env.Names[n]] = env.Values[n]
		}
	}
	return nil
}
