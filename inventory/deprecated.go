package inventory

import "encoding/json"

// StrayKind is the former name of ZombieKind.
//
// Deprecated: Use ZombieKind.
type StrayKind = ZombieKind

// The former names of the kinds of orphaned resources.
//
// Deprecated: Use ZombieContainer, ZombieServer, ZombieRelease, ZombieBuild and ZombieImage.
const (
	StrayContainer = ZombieContainer
	StrayServer    = ZombieServer
	StrayRelease   = ZombieRelease
	StrayBuild     = ZombieBuild
	StrayImage     = ZombieImage
)

// Stray is the type that Zombie replaced. It is not an alias, because Stray values are comparable and Zombie values are not.
//
// Deprecated: Use Zombie.
type Stray struct {
	Kind       StrayKind `json:"kind"`
	ID         string    `json:"id"`
	Project    string    `json:"project,omitempty"`
	Deployment string    `json:"deployment,omitempty"`
}

// UnmarshalJSON decodes the report and sets its deprecated field.
func (r *Report) UnmarshalJSON(b []byte) error {
	type plain Report
	err := json.Unmarshal(b, (*plain)(r))
	r.Strays = nil
	for _, z := range r.Zombies {
		r.Strays = append(r.Strays, Stray{Kind: z.Kind, ID: z.ID, Project: z.Project, Deployment: z.Deployment})
	}
	return err
}

// UnmarshalJSON decodes the container and sets its deprecated field.
func (c *Container) UnmarshalJSON(b []byte) error {
	type plain Container
	err := json.Unmarshal(b, (*plain)(c))
	c.Judged = c.Health
	return err
}
