package httpapi

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// usageRoutes returns the routes for resource usage, traffic and DNS checks.
func (s *server) usageRoutes() []route {
	return []route{
		{method: http.MethodGet, path: "/api/monitoring/usage", query: []string{"node", "project"}, serve: (*server).usage, about: "Returns the CPU and memory usage of nodes and containers, now and over the last hour. Can be filtered by node and project."},
		{method: http.MethodGet, path: "/api/projects/:project/traffic", query: []string{"range"}, serve: (*server).traffic, about: "Returns the project's requests, errors and latency over the last hour (range=1h) or day (range=24h), summed over all nodes."},
		{method: http.MethodGet, path: "/api/projects/:project/dns", serve: (*server).checkDNS, about: "Returns the DNS records that the project's custom domains require, and whether each domain resolves to the cluster."},
	}
}

// usage queries the nodes concurrently. A caller without a cluster role sees only the containers of their own projects.
func (s *server) usage(c *call) error {
	if s.Usage == nil {
		return notConfigured("usage metrics")
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	node, project := c.query["node"], c.query["project"]
	if node != "" && state.Node(node) == nil {
		return notFound("node", node)
	}
	if project != "" && (state.Project(project) == nil || !c.canView(project)) {
		return notFound("project", project)
	}
	return c.reply(http.StatusOK, s.collectUsage(c, state, node, project))
}

// collectUsage returns the usage that the caller may see, limited to a node and a project unless they are "".
func (s *server) collectUsage(c *call, state *fsm.State, node, project string) api.Usage {
	out := api.Usage{Nodes: []api.NodeUsage{}, Containers: []api.ContainerUsage{}, Unknown: map[string]string{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for n := range state.Nodes() {
		if node != "" && n.ID != node {
			continue
		}
		wg.Go(func() {
			found, err := s.Usage(c.Request.Context(), n.ID, project)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				out.Unknown[n.ID] = missingReportReason(c.Request.Context(), err, "usage")
				return
			}
			out.Nodes, out.Containers = append(out.Nodes, found.Nodes...), append(out.Containers, found.Containers...)
		})
	}
	wg.Wait()
	if !c.canView("") {
		out.Nodes = []api.NodeUsage{}
	}
	out.Containers = slices.DeleteFunc(out.Containers, func(u api.ContainerUsage) bool { return !c.canView(u.Project) })
	out.Sort()
	return out
}

// missingReportReason returns the reason why a node sent no report. It omits the node's address, which not every caller
// may see.
func missingReportReason(ctx context.Context, err error, report string) string {
	if ctx.Err() == nil && errs.CodeOf(err) == errs.NotFound {
		return "the node's version of Kontiki does not report " + report
	}
	return "the node is unreachable"
}

// ownUsage returns a function that reports this node's usage for the metrics, or nil if usage is not measured.
func (s *server) ownUsage() func() api.Usage {
	if s.Usage == nil {
		return nil
	}
	return func() api.Usage {
		out, _ := s.Usage(context.Background(), s.Node.ID(), "") // reading the local usage cannot fail
		return out
	}
}
