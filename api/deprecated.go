package api

//lint:file-ignore SA1019 This file maintains the deprecated fields.

import (
	"encoding/json"

	"kontiki/inventory"
)

// UnmarshalJSON decodes the response and sets its deprecated field.
func (g *Garbage) UnmarshalJSON(b []byte) error {
	type plain Garbage
	err := json.Unmarshal(b, (*plain)(g))
	g.Strays = g.Zombies
	return err
}

// UnmarshalJSON decodes the summary and sets its deprecated field.
func (s *NodeSummary) UnmarshalJSON(b []byte) error {
	type plain NodeSummary
	err := json.Unmarshal(b, (*plain)(s))
	s.Strays = s.Zombies
	return err
}

// withoutDeprecated returns a copy of the report in which each empty field is filled in from the deprecated field that it
// replaces.
func withoutDeprecated(r inventory.Report) inventory.Report {
	if r.Zombies == nil {
		for _, s := range r.Strays {
			r.Zombies = append(r.Zombies, inventory.Zombie{Kind: s.Kind, ID: s.ID, Project: s.Project, Deployment: s.Deployment})
		}
	}
	holdings := make([]inventory.Holding, len(r.Holdings))
	for i, h := range r.Holdings {
		if h.Container != nil && h.Container.Health == "" {
			c := *h.Container
			c.Health, h.Container = c.Judged, &c
		}
		holdings[i] = h
	}
	r.Holdings = holdings
	return r
}
