package fsm

import (
	"bytes"
	"maps"
	"slices"

	"kontiki/errs"
)

// ImportedSpecs has the specs of a ProjectImport's deployments. Each replica is a deployment, so their own copies could exceed the
// size limit of a command.
type ImportedSpecs struct {
	// Names and Values have each distinct variable at the same index.
	Names  []string `cbor:"names"`
	Values []Sealed `cbor:"values"`
	// Specs has each distinct spec without its variables, and Variables has their indexes for each spec.
	Specs     []Spec  `cbor:"specs"`
	Variables [][]int `cbor:"variables"`
	// Of has the index in Specs for each deployment.
	Of []int `cbor:"of"`
}

// Compact moves the deployments' specs to Specs, which requires Level9.
func (b *ProjectImport) Compact() {
	all, seen := &ImportedSpecs{}, map[[3]string]int{}
	b.Specs, b.Deployments = all, slices.Clone(b.Deployments)
	var previous []byte
	for i := range b.Deployments {
		spec := b.Deployments[i].Spec
		if encoded := encode(spec); !bytes.Equal(encoded, previous) { // a service's replicas are adjacent
			var indexes []int
			for _, name := range slices.Sorted(maps.Keys(spec.Env)) {
				value := spec.Env[name]
				key := [3]string{name, value.Key, string(value.Box)}
				if _, ok := seen[key]; !ok {
					seen[key] = len(all.Names)
					all.Names, all.Values = append(all.Names, name), append(all.Values, value)
				}
				indexes = append(indexes, seen[key])
			}
			previous, spec.Env = encoded, nil
			all.Specs, all.Variables = append(all.Specs, spec), append(all.Variables, indexes)
		}
		b.Deployments[i].Spec, all.Of = Spec{}, append(all.Of, len(all.Specs)-1)
	}
}

// expand reverses Compact.
func (b *ProjectImport) expand() error {
	all := b.Specs
	if all == nil {
		return nil
	}
	within := func(indexes []int, size int) bool {
		return !slices.ContainsFunc(indexes, func(n int) bool { return n < 0 || n >= size })
	}
	if len(all.Of) != len(b.Deployments) || len(all.Variables) != len(all.Specs) || len(all.Names) != len(all.Values) ||
		!within(all.Of, len(all.Specs)) || !within(slices.Concat(all.Variables...), len(all.Names)) {
		return errs.New(errs.BadCommand, "the backup of project %q has an invalid list of settings", clip(b.Project.Name))
	}
	for i, indexes := range all.Variables {
		all.Specs[i].Env = make(map[string]Sealed, len(indexes))
		for _, n := range indexes {
			all.Specs[i].Env[all.Names[n]] = all.Values[n]
		}
	}
	for i, n := range all.Of {
		b.Deployments[i].Spec = all.Specs[n]
	}
	return nil
}
