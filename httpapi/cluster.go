package httpapi

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

func (s *server) health(c *call) error {
	return c.reply(http.StatusOK, api.Health{Status: "ok", Node: s.Node.ID()})
}

func (s *server) version(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	v := api.Version{Version: s.Node.Version(), Node: s.Node.ID(), Go: runtime.Version()}
	if cl := state.Cluster(); cl != nil {
		v.Cluster = cl.ID
	}
	return c.reply(http.StatusOK, v)
}

// clusterStatus returns the Raft status and the health of every node.
func (s *server) clusterStatus(c *call) (api.ClusterStatus, error) {
	state, err := s.view(c)
	if err != nil {
		return api.ClusterStatus{}, err
	}
	seen, err := s.clusterView(c.Request.Context(), state)
	seen.Group.Stale = s.outdated()
	if l := seen.Leader; l != nil && l.Leader == seen.Group.Leader {
		seen.Group.LeaderSince = l.Since
	}
	if cl := state.Cluster(); cl != nil {
		seen.Group.FormerBases = slices.DeleteFunc(slices.Clone(cl.FormerBases), func(f fsm.FormerBase) bool { return f.Until <= state.LogTime })
	}
	return seen.Group, err
}

func (s *server) cluster(c *call) error {
	status, err := s.clusterStatus(c)
	if err != nil {
		return err
	}
	status.Peers = c.nodesFor(status.Peers)
	return c.reply(http.StatusOK, status)
}

func (s *server) peers(c *call) error {
	status, err := s.clusterStatus(c)
	if err != nil {
		return err
	}
	p := page[api.Peer]{items: c.nodesFor(status.Peers)}
	return p.answer(c)
}

// confirmRemovals lets the leader proceed with the removals that exceeded its safety limit.
func (s *server) confirmRemovals(c *call) error {
	var in api.RemovalsConfirm
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.RemovalsConfirm{Node: c.Param("id"), Count: in.Count}, in); err != nil {
		return err
	}
	return c.reply(http.StatusOK, in)
}

func (s *server) hashes(c *call) error {
	if _, err := s.view(c); err != nil {
		return err
	}
	h, err := s.Members.Hashes(c.Request.Context())
	if err != nil {
		return fmt.Errorf("compare the nodes: %w", err)
	}
	return c.reply(http.StatusOK, h)
}

func (s *server) join(c *call) error {
	var in api.JoinRequest
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if err := checkJoin(in); err != nil {
		return err
	}
	in.Level = joinerLevel(c.Request.Header)
	answer, err := s.Members.Admit(c.Request.Context(), in)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, answer)
}

func checkJoin(in api.JoinRequest) error {
	if in.Token == "" || len(in.Token) > 1024 {
		return errs.New(errs.JoinToken, "a join token is required").WithField("token").
			WithHint("create one with: kontiki token join")
	}
	if err := checkName("node.id", "node", in.Node.ID); err != nil {
		return err
	}
	for _, a := range []struct{ field, address string }{
		{"node.cluster_addr", in.Node.ClusterAddr}, {"node.api_addr", in.Node.APIAddr}, {"node.ingress_addr", in.Node.IngressAddr}} {
		if err := checkAddress(a.field, a.address); err != nil {
			return err
		}
	}
	if len(in.CSR) == 0 {
		return errs.New(errs.Invalid, "a certificate signing request (csr) is required").WithField("csr").WithHint("join with: kontiki join")
	}
	return nil
}

func checkAddress(field, address string) error {
	host, port, err := net.SplitHostPort(address)
	n, perr := strconv.ParseUint(port, 10, 16)
	if err != nil || perr != nil || n == 0 || host == "" || len(host) > 253 || !fsm.Printable(host) {
		return errs.New(errs.Invalid, "invalid address %q", errs.Clip(address)).WithField(field).WithHint("use the host:port at which other nodes can reach this node")
	}
	return nil
}

// repairFilter selects repairs. An empty field matches everything.
type repairFilter struct {
	node, project string
	state         fsm.StepState
	kind          fsm.RepairKind
	since         fsm.Time // ordered at or after this time, or still pending
}

func (c *call) repairFilter() (f repairFilter, err error) {
	f = repairFilter{node: c.query["node"], project: c.query["project"]}
	states := []fsm.StepState{fsm.StepPending, fsm.StepDone, fsm.StepFailed, fsm.StepAbandoned}
	if f.state, err = oneOf(c.query, "state", states); err != nil {
		return f, err
	}
	if f.kind, err = oneOf(c.query, "kind", monitor.RepairKinds); err != nil {
		return f, err
	}
	f.since, err = c.query.instant("since")
	return f, err
}

func (f repairFilter) matches(r *fsm.Repair) bool {
	return (f.node == "" || r.Node == f.node) && (f.project == "" || r.Project == f.project) && (f.state == "" || r.State == f.state) &&
		(f.kind == "" || r.Kind == f.kind) && (r.OrderedAt >= f.since || r.State == fsm.StepPending)
}

func (s *server) listRepairs(c *call) error {
	l, err := c.listing("repairs")
	if err != nil {
		return err
	}
	f, err := c.repairFilter()
	if err != nil {
		return err
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	var all []*fsm.Repair
	for r := range state.Repairs() {
		if f.matches(r) && c.canView(r.Project) {
			all = append(all, r)
		}
	}
	// Sort newest first: by the index of the log entry that ordered the repair, then by ID.
	place := func(r *fsm.Repair) string { return fmt.Sprintf("%020d %s", r.CreateIndex, r.ID) }
	slices.SortFunc(all, func(a, b *fsm.Repair) int { return cmp.Compare(place(b), place(a)) })
	p := &page[*fsm.Repair]{listing: l}
	for _, r := range all {
		if at := place(r); (l.after == "" || at < l.after) && !p.add(r, at) {
			break
		}
	}
	return p.answer(c)
}
