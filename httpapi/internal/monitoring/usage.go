package monitoring

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/monitor"
)

// GetTraffic queries the nodes concurrently, and sums their request counts.
func (s *Handlers) GetTraffic(c *rest.Call) error {
	period := cmp.Or(api.TrafficRange(c.Query["range"]), api.TrafficHour)
	if period != api.TrafficHour && period != api.TrafficDay {
		return errs.New(errs.Invalid, "invalid range %q", errs.Clip(string(period))).WithField("range").WithHint("use %s or %s", api.TrafficHour, api.TrafficDay)
	}
	state, p, err := c.ViewProject()
	if err != nil {
		return err
	}
	if s.Traffic == nil {
		return rest.NotConfigured("traffic metrics")
	}
	var (
		mu      sync.Mutex
		wg      sync.WaitGroup
		reports []monitor.NodeTraffic
		unknown = map[string]string{}
	)
	for n := range state.Nodes() {
		wg.Go(func() {
			found, err := s.Traffic(c.Request.Context(), n.ID, p.Name, period)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unknown[n.ID] = missingReportReason(c.Request.Context(), err, "traffic")
				return
			}
			reports = append(reports, found)
		})
	}
	wg.Wait()
	out := monitor.SumTraffic(reports, period, p.CreatedAt, fsm.Now())
	out.Unknown = unknown
	return c.Reply(http.StatusOK, out)
}

// GetUsage queries the nodes concurrently. A caller without a cluster role sees only the containers of their own projects.
func (s *Handlers) GetUsage(c *rest.Call) error {
	if s.Usage == nil {
		return rest.NotConfigured("usage metrics")
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	node, project := c.Query["node"], c.Query["project"]
	if node != "" && state.Node(node) == nil {
		return fsm.NotFound("node", node)
	}
	if project != "" && (state.Project(project) == nil || !c.CanView(project)) {
		return fsm.NotFound("project", project)
	}
	return c.Reply(http.StatusOK, s.collectUsage(c, state, node, project))
}

// collectUsage returns the usage that the caller may see, limited to a node and a project unless they are "".
func (s *Handlers) collectUsage(c *rest.Call, state *fsm.State, node, project string) api.Usage {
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
	if !c.CanView("") {
		out.Nodes = []api.NodeUsage{}
	}
	out.Containers = slices.DeleteFunc(out.Containers, func(u api.ContainerUsage) bool { return !c.CanView(u.Project) })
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
func (s *Handlers) ownUsage(node string) func() api.Usage {
	if s.Usage == nil {
		return nil
	}
	return func() api.Usage {
		out, _ := s.Usage(context.Background(), node, "") // reading the local usage cannot fail
		return out
	}
}
