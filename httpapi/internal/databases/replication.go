package databases

import (
	"context"
	"math"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/backoff"
)

// lookupGroup returns the group of the database that the request's path names.
func (s *Handlers) lookupGroup(c *rest.Call, state *fsm.State, p *fsm.Project) (*fsm.DatabaseGroup, error) {
	d, err := lookup(c, state, p, fsm.EnginePostgres)
	if err != nil {
		return nil, err
	}
	g := state.GroupOf(d.Workload)
	switch {
	case !d.Workload.Replicated() && d.Attached:
		return nil, errs.New(errs.Conflict, "%s is not replicated", d.Workload.DisplayName()).WithHint("replicate it: kontiki db update %s %s --replicated", p.Name, d.Service)
	case !d.Workload.Replicated():
		return nil, errs.New(errs.Conflict, "%s is not replicated", d.Workload.DisplayName()).WithHint("set x-kontiki.postgres to replicated in the compose file")
	case g == nil || c.Replication == nil:
		return nil, errs.New(errs.Conflict, "%s has no members yet", d.Workload.DisplayName()).WithHint("check the project: kontiki status %s", p.Name)
	}
	return g, nil
}

func (s *Handlers) GetReplication(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	g, err := s.lookupGroup(c, state, p)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, c.Replication.Status(c.Request.Context(), state, g))
}

// changeGroup proposes the command that plan returns, and responds with the database's status.
func (s *Handlers) changeGroup(c *rest.Call, plan func(state *fsm.State, g *fsm.DatabaseGroup, stopped bool) (fsm.Body, error)) error {
	state, p, err := c.ViewProject()
	if err != nil {
		return err
	}
	g, err := s.lookupGroup(c, state, p)
	if err != nil {
		return err
	}
	active, next := state.GroupWorkloads(g)
	b, err := plan(state, g, active.Stopped && next == nil)
	if err == nil {
		_, err = c.Propose(b, c.Doc)
	} else {
		_, err = c.ReplayOr(err, c.Doc)
	}
	if err != nil {
		return err
	}
	state = c.Replica.State()
	if g = state.DatabaseGroup(g.Project, g.Service); g == nil {
		return rest.DeletedSince("database", c.Param("service"))
	}
	return c.Reply(http.StatusAccepted, c.Replication.Status(c.Request.Context(), state, g))
}

func (s *Handlers) SwitchOver(c *rest.Call, in api.Switchover) error {
	return s.changeGroup(c, func(state *fsm.State, g *fsm.DatabaseGroup, stopped bool) (fsm.Body, error) {
		if stopped {
			return nil, errs.New(errs.Conflict, "service %s is stopped", g.Service).WithHint("start it and try again: kontiki start %s %s", g.Project, g.Service)
		}
		if in.To != "" && g.MemberOn(in.To) == nil {
			return nil, errs.New(errs.Invalid, "node %q has no member of service %s", errs.Clip(in.To), g.Service).WithField("to").
				WithHint("list the members: kontiki db members %s %s", g.Project, g.Service)
		}
		best := successor(c, state, g, in.To)
		switch {
		case in.To == g.PrimaryNode():
			return nil, errs.New(errs.Conflict, "node %s already has the primary", in.To).WithField("to").WithHint("choose another node")
		case best == nil && in.To != "":
			return nil, errs.New(errs.Conflict, "no standby can take over on node %s: it must be reachable, have caught up and not be drained", in.To).
				WithHint("try again, or omit --to; check the members: kontiki db members %s %s", g.Project, g.Service)
		case best == nil:
			return nil, errs.New(errs.Conflict, "no standby can take over: it must have caught up, on a node that is not drained").
				WithHint("check the members: kontiki db members %s %s", g.Project, g.Service)
		}
		return fsm.DatabaseSwitchover{Group: g.Ref(), To: best.Name, Reason: "a user requested a switchover"}, nil
	})
}

// catchUpTimeout limits the wait for a standby, whose lag briefly jumps by a segment whenever a snapshot or the WAL archive starts a new one.
const catchUpTimeout = 5 * time.Second

// successor returns the standby with the least lag that can take over, on the given node unless that is "". It returns nil if there is none.
func successor(c *rest.Call, state *fsm.State, g *fsm.DatabaseGroup, node string) (best *api.ReplicationMember) {
	ctx, cancel := context.WithTimeout(c.Request.Context(), catchUpTimeout)
	defer cancel()
	for {
		for _, m := range c.Replication.Status(c.Request.Context(), state, g).Members {
			n := state.Node(m.Node)
			if m.Lag != nil && m.State == fsm.MemberEligible && n != nil && n.TakesWork() && (node == "" || node == m.Node) && (best == nil || *m.Lag < *best.Lag) {
				best = &m
			}
		}
		if best == nil || *best.Lag <= fsm.MaxSwitchoverLag {
			return best
		}
		if best = nil; backoff.For(ctx, 250*time.Millisecond) != nil {
			return nil
		}
	}
}

func (s *Handlers) PromoteDatabase(c *rest.Call, in api.Promote) error {
	if !in.AcceptLoss {
		return errs.New(errs.Invalid, "a forced promotion can lose acknowledged commits").WithField("accept_loss").
			WithHint("start one of the database's other nodes instead. If both are permanently lost, add --accept-loss")
	}
	return s.changeGroup(c, func(state *fsm.State, g *fsm.DatabaseGroup, stopped bool) (fsm.Body, error) {
		var position fsm.WALPosition // a stopped member's position is unknown, so it may lack any commit
		var b fsm.DatabaseAcceptLoss
		var err error
		if stopped {
			b, err = state.PlanStoppedPromotion(g)
		} else {
			b, position, err = c.Replication.PlanPromotion(c.Request.Context(), g)
		}
		stoppedPrimary := stopped && b.Member == g.Primary
		if err != nil || s.Archive == nil || in.IgnoreArchive || stoppedPrimary && !g.Unverified {
			return b, err
		} else if stoppedPrimary { // it can lack only the commits of later epochs
			position = fsm.WALPosition{Timeline: g.Epoch, LSN: math.MaxUint64}
		}
		p := state.Project(g.Project)
		db, err := state.Database(p, g.Service)
		if err != nil {
			return nil, err
		}
		c.ClearDeadlines() // listing a large archive takes minutes
		return b, s.Archive.CheckPromotion(c.Request.Context(), state, p, db, b.Member, position)
	})
}
