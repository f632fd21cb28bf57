package api

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/fsm"
)

// EnvNames is the response to GET and PATCH /api/projects/{project}/env. It never contains values.
type EnvNames struct {
	Items []EnvName `json:"items"` // sorted by name
	// Removed lists recently removed variables.
	Removed []EnvName `json:"removed,omitempty"`
	// Deployment lists the variables that only the live deployment has, such as those from its project file.
	Deployment []EnvName `json:"deployment,omitempty"`
	// Warnings lists likely mistakes in the change.
	Warnings []string `json:"warnings,omitempty"`
}

// Pending reports whether any change is not live yet.
func (e EnvNames) Pending() bool {
	pending := func(v EnvName) bool { return v.Pending }
	return slices.ContainsFunc(e.Items, pending) || slices.ContainsFunc(e.Removed, pending)
}

// PasswordsSetSince returns the names of the variables that may no longer match a database's passwords after a volume of s is
// restored, or all of its volumes if volume is "". It recognizes passwords by their names.
func (e EnvNames) PasswordsSetSince(s fsm.VolumeSnapshot, volume string) (names []string) {
	restoresPasswords := slices.ContainsFunc(s.Volumes, func(name string) bool {
		w := s.WrittenBy[name] // a supervised database gets its password at each start, and Redis stores none
		return cmp.Or(volume, name) == name && w.Declared && w.Engine != fsm.EngineRedis && !s.HasBase(name)
	})
	for _, v := range e.Items {
		if restoresPasswords && v.At > s.DataTime() && !v.Unused && strings.Contains(strings.ToUpper(v.Name), "PASS") {
			names = append(names, v.Name)
		}
	}
	return names
}

// EnvName is a variable of a project's environment.
type EnvName struct {
	Name string `json:"name"`
	Key  string `json:"key"` // ID of the key that encrypts the value; "" if the variable was removed
	// By and At record who last changed the variable, and when. They are omitted for changes made before the
	// cluster tracked this.
	By string   `json:"by,omitempty"`
	At fsm.Time `json:"at,omitzero"`
	// Pending is true if the live deployment does not have the change yet.
	Pending bool `json:"pending,omitempty"`
	// Unused is true if the live deployment's compose file passes the variable to no service.
	Unused bool `json:"unused,omitempty"`
}

// Variable is the response to POST /api/projects/{project}/env/{name}/reveal.
type Variable struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// EnvChange is the body of PATCH /api/projects/{project}/env. The response contains no values.
type EnvChange struct {
	Set   map[string]string `json:"set,omitempty"`
	Unset []string          `json:"unset,omitempty"`
	// File is the content of a .env file in Docker Compose syntax. Set takes precedence over it.
	File string `json:"file,omitempty"`
}
