package client

import (
	"context"

	"kontiki/api"
	"kontiki/fsm"
)

// RepairFilter selects repairs. An empty field matches everything.
type RepairFilter struct {
	Node    string
	Project string
	State   fsm.StepState
	Kind    fsm.RepairKind
	Since   string // a duration such as 10m, or an RFC 3339 time; pending repairs always match
	List
}

// Repairs lists repairs.
func (c *Client) Repairs(ctx context.Context, f RepairFilter) (api.Page[fsm.Repair], error) {
	v := f.values()
	setIf(v, "node", f.Node)
	setIf(v, "project", f.Project)
	setIf(v, "state", string(f.State))
	setIf(v, "kind", string(f.Kind))
	setIf(v, "since", f.Since)
	return get[api.Page[fsm.Repair]](ctx, c, "/api/repairs", v)
}
