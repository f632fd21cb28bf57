package api

import "kontiki/fsm"

// In these paths, :service is a service's name or OnlyDatabase.
var databaseRoutes = []Route{
	{Name: "ListAllDatabases", Method: "GET", Path: "/api/databases", Role: fsm.Viewer, Of: OfAny, Response: of[Databases](),
		Summary: "Lists the databases of all projects that the caller may view."},
	{Name: "ListDatabases", Method: "GET", Path: "/api/projects/:project/databases", Role: fsm.Viewer, Of: OfProject,
		Response: of[Databases](), Commands: []string{"db list"}, Summary: "Lists the project's databases, including those in its compose file."},
}
