package api

import "kontiki/fsm"

// Rule defines who may call a route.
type Rule struct {
	// Role is the minimum role. It is "" if any valid token may call the route, or if the route needs no token.
	Role fsm.UserRole
	Of   Scope
	// Action is the key in Actions that a token with limited actions needs in order to call the route. If Action is "",
	// such tokens cannot call it.
	Action string
	// Commands lists the CLI commands that a caller who satisfies this rule can run.
	Commands []string
}

// Scope says whether a rule requires its role on the cluster or on a project.
type Scope string

// The values of Scope.
const (
	OfCluster Scope = ""        // the role is required on the whole cluster
	OfProject Scope = "project" // the project in the path, or the project of the deployment in the path
	OfAny     Scope = "any"     // the cluster or any project; the response is filtered for the caller
)

// The actions that tokens can be limited to.
const (
	ActionDeploy  = "deploy"  // the routes that `kontiki deploy` uses
	ActionMetrics = "metrics" // the route that Prometheus scrapes
)

// Actions maps each action to a description of what it permits.
var Actions = map[string]string{
	ActionDeploy:  "create deployments and follow their progress",
	ActionMetrics: "read /metrics",
}

// Rules holds the rule of every authenticated route, by method and path. It is derived from Routes.
var Rules = func() map[string]Rule {
	rules := map[string]Rule{}
	for _, r := range Routes {
		if !r.Public {
			rules[r.Method+" "+r.Path] = Rule{Role: r.Role, Of: r.Of, Action: r.Action, Commands: r.Commands}
		}
	}
	return rules
}()
