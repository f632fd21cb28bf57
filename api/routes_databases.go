package api

import "kontiki/fsm"

// In these paths, :service is a service's name or OnlyDatabase.
var databaseRoutes = []Route{
	{Name: "ListAllDatabases", Method: "GET", Path: "/api/databases", Role: fsm.Viewer, Of: OfAny, Response: of[Databases](),
		Summary: "Lists the databases of all projects that the caller may view."},
	{Name: "ListDatabases", Method: "GET", Path: "/api/projects/:project/databases", Role: fsm.Viewer, Of: OfProject,
		Response: of[Databases](), Commands: []string{"db list"}, Summary: "Lists the project's databases, including those in its compose file."},
	{Name: "AddDatabase", Method: "POST", Path: "/api/projects/:project/databases", Role: fsm.Deployer, Of: OfProject, Write: true,
		Request: of[AddDatabase](), Response: of[DatabaseDeployment](), Commands: []string{"db add"},
		Summary: "Creates a deployment that adds a database, and restarts the application with its URL. Creates the project if necessary."},
	{Name: "PlanAddDatabase", Method: "POST", Path: "/api/projects/:project/databases/plan", Role: fsm.Viewer, Of: OfProject,
		Request: of[AddDatabase](), Response: of[DatabasePlan](), Summary: "Returns what adding a database would change. Changes nothing."},
	{Name: "UpdateDatabase", Method: "PATCH", Path: "/api/projects/:project/databases/:service", Role: fsm.Deployer, Of: OfProject, Write: true,
		Request: of[UpdateDatabase](), Response: of[DatabaseDeployment](), Commands: []string{"db update"},
		Summary: "Creates a deployment that changes an added database's image, or turns its replication on or off. The service - is the project's only database."},
	{Name: "RemoveDatabase", Method: "POST", Path: "/api/projects/:project/databases/:service/remove", Role: fsm.Operator, Of: OfProject, Write: true,
		Request: of[RemoveDatabase](), Response: of[DatabaseDeployment](), Commands: []string{"db remove"},
		Summary: "Creates a deployment that stops an added database and moves its volume to the trash. Set confirm to the project's name."},
	{Name: "GetReplication", Method: "GET", Path: "/api/projects/:project/databases/:service/replication", Role: fsm.Viewer, Of: OfProject,
		Response: of[Replication](), Commands: []string{"db members"}, Summary: "Returns the roles and the lag of a replicated database's members."},
	{Name: "SwitchOver", Method: "POST", Path: "/api/projects/:project/databases/:service/switchover", Role: fsm.Operator, Of: OfProject,
		Request: of[Switchover](), Response: of[Replication](), Write: true, Commands: []string{"db switchover"}, Summary: "Starts to move the primary to a standby."},
	{Name: "PromoteDatabase", Method: "POST", Path: "/api/projects/:project/databases/:service/promote", Role: fsm.Operator, Of: OfProject,
		Request: of[Promote](), Response: of[Replication](), Write: true, Commands: []string{"db promote"},
		Summary: "Continues with the last member of a replicated database, and accepts the loss of commits."},
	{Name: "DatabaseShell", Method: "GET", Path: "/api/projects/:project/databases/:service/shell", Role: fsm.Deployer, Of: OfProject, Stream: true, WebSocket: true,
		Query: []string{"deployment"}, Commands: []string{"db shell"}, Summary: "WebSocket. Runs the database's interactive client."},
	{Name: "DumpDatabase", Method: "GET", Path: "/api/projects/:project/databases/:service/dump", Role: fsm.Operator, Of: OfProject, Stream: true, WebSocket: true,
		Query: []string{"deployment"}, Commands: []string{"db dump"}, Summary: "WebSocket. Writes a dump of the database to stdout."},
	{Name: "ImportDatabase", Method: "GET", Path: "/api/projects/:project/databases/:service/import", Role: fsm.Operator, Of: OfProject, Stream: true, WebSocket: true,
		Query: []string{"deployment"}, Commands: []string{"db import"}, Summary: "WebSocket. Replaces the database with the dump on stdin."},
}
