package project

import (
	"cmp"
	"fmt"
	"strings"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

var servicesHead = []string{"service", "since", "status", "nodes", "restarts", "routes", "details"}

// printServices prints a table of a deployment's services, one row per replica. It prints nothing if the deployment has
// no services.
func printServices(a *cli.App, d fsm.Deployment, nodes []api.Peer) error {
	if len(d.Services) == 0 {
		return nil
	}
	var rows [][]string
	for _, s := range d.Services {
		var on, routes []string
		restarts := 0
		for _, i := range s.Instances {
			on, restarts = append(on, instanceNode(i, nodes)), restarts+i.Restarts
		}
		for _, r := range s.Routes {
			routes = append(routes, r.String())
		}
		status, details := serviceState(s, nodes)
		for _, r := range s.Passthrough {
			routes = append(routes, "tls://"+r.Host)
			if r.Blocked != "" {
				details = strings.TrimPrefix(details+"; TLS passthrough for "+r.Host+" is off: "+r.Blocked, "; ")
			}
		}
		rows = append(rows, []string{cli.OrDash(s.Name), fmt.Sprintf("#%d", s.Number), status, cli.OrDash(strings.Join(on, " ")), fmt.Sprint(restarts),
			cli.OrDash(strings.Join(routes, " ")), cli.OrDash(details)})
	}
	fmt.Fprintln(a.Out)
	return a.Table(servicesHead, rows)
}

// instanceNode returns the ID of an instance's node, with its state if it is away or lost. A rescheduled replica keeps
// its instance on such a node until the node returns or is removed.
func instanceNode(i fsm.Instance, nodes []api.Peer) string {
	for _, n := range nodes {
		if n.ID == i.Node && n.State.Unreachable() {
			return fmt.Sprintf("%s (%s)", n.ID, n.State)
		}
	}
	return i.Node
}

// serviceState returns the health of a live service, or else its status or phase, with an explanation.
func serviceState(s fsm.ServiceStatus, nodes []api.Peer) (status, details string) {
	switch {
	case s.WaitingFor != "":
		return "waiting", "for " + s.WaitingFor
	case s.Status == fsm.StatusRunning:
		return string(s.Phase), ""
	case s.Job && s.Status == fsm.StatusCompleted:
		return "job", "see kontiki jobs"
	case s.Status != fsm.StatusActive && s.Status != fsm.StatusPreview:
		return string(s.Status), ""
	case s.Health.Status == fsm.HealthStopped && len(s.Instances) > 0:
		return string(fsm.HealthStopped), "waiting for the container to exit"
	case s.Health.Finished():
		return "finished", "exited with code 0"
	}
	if now := api.CountService(s, nodes).Confirm(s.Health.Status); now != s.Health.Status {
		return string(now), "the node is unreachable"
	}
	return string(s.Health.Status), cmp.Or(s.Health.Reason, s.Image)
}
