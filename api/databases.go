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
