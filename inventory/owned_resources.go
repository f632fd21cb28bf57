package inventory

import "slices"

// Belongings lists the resources that a node owns on a Docker engine. They remain on the engine if the node goes away.
type Belongings struct {
	Containers []Belonging `json:"containers"`
	Volumes    []Belonging `json:"volumes"` // including the data in the volumes
}

// Belonging is one container or volume.
type Belonging struct {
	ID      string `json:"id"` // assigned by the engine
	Name    string `json:"name"`
	Project string `json:"project"`
	Created string `json:"created,omitempty"` // in the engine's format
}

// Without returns the resources in b that are not in others.
func (b Belongings) Without(others Belongings) Belongings {
	return Belongings{Containers: without(b.Containers, others.Containers), Volumes: without(b.Volumes, others.Volumes)}
}

func without(all, others []Belonging) (out []Belonging) {
	for _, x := range all {
		if !slices.Contains(others, x) {
			out = append(out, x)
		}
	}
	return out
}
