package api

import "kontiki/fsm"

// OnlyDatabase stands for the service in a database's path. It selects the project's only database.
const OnlyDatabase = "-"

// Database is a service that runs a database server.
type Database struct {
	Project string             `json:"project"`
	Service string             `json:"service"` // "" if the database is the project's single container
	Engine  fsm.DatabaseEngine `json:"engine"`
	Image   string             `json:"image,omitempty"`
	// Attached is set if the database was added to the project, and is not declared by its source.
	Attached bool             `json:"attached"`
	Mode     fsm.PostgresMode `json:"mode,omitempty"`
	// Variable is the name of the variable in which the application receives an attached database's URL.
	Variable string        `json:"variable,omitempty"`
	Nodes    []string      `json:"nodes"`
	Volumes  []string      `json:"volumes"`
	Health   fsm.Condition `json:"health"`
}

// Databases is a list of databases, sorted by project and service.
type Databases struct {
	Items []Database `json:"items"`
}

// AddDatabase is the body of POST /api/projects/{project}/databases. Only Engine is required.
type AddDatabase struct {
	Engine   fsm.DatabaseEngine `json:"engine"`
	Name     string             `json:"name,omitempty"`     // service and host name; db, or redis for Redis
	Variable string             `json:"variable,omitempty"` // DATABASE_URL, or REDIS_URL for Redis
	Image    string             `json:"image,omitempty"`
	// Credential is the name of a stored credential for the image's registry.
	Credential string `json:"credential,omitempty"`
	Replicated bool   `json:"replicated,omitempty"`
	// ReuseVolume starts the database on the project's existing volume <name>-data, such as one restored from the trash.
	// Image then defaults to the image that wrote the data.
	ReuseVolume bool `json:"reuse_volume,omitempty"`
}

// UpdateDatabase is the body of PATCH /api/projects/{project}/databases/{service}. An omitted field is left unchanged.
type UpdateDatabase struct {
	Image      string `json:"image,omitempty"` // the current image is pulled again
	Credential string `json:"credential,omitempty"`
	Replicated *bool  `json:"replicated,omitempty"`
	// RotatePasswords replaces the generated passwords, and restarts the services with the new URL. It excludes the other fields.
	RotatePasswords bool `json:"rotate_passwords,omitempty"`
}

// RemoveDatabase is the body of POST /api/projects/{project}/databases/{service}/remove.
type RemoveDatabase struct {
	Confirm string `json:"confirm"` // the project's name
}

// DatabasePlan lists what adding, updating or removing a database does.
type DatabasePlan struct {
	Service string       `json:"service"`
	Changes []PlanChange `json:"changes"`
}

// DatabaseDeployment is the deployment that adds, updates or removes a database.
type DatabaseDeployment struct {
	DatabasePlan
	Deployment fsm.Deployment `json:"deployment"`
	// Unchanged is set if there was nothing to do. Deployment is then the live one.
	Unchanged bool `json:"unchanged,omitempty"`
}
