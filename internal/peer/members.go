package peer

import (
	"context"
	"net/http"
	"time"

	"kontiki/errs"
)

// Timeout is the timeout for a request that a node can respond to immediately.
const Timeout = 2 * time.Second

// URL returns the base URL of the node id at the cluster address addr. An empty id accepts any node at that address.
func URL(id, addr string) string {
	if id == "" {
		return "https://" + addr
	}
	return "https://" + id + "@" + addr
}

// Members calls the cluster's members by node ID. A call to a node that is not a member fails with errs.NotFound.
type Members struct {
	Client Client
	// Addr returns a member's cluster address, and false if the node is not a member.
	Addr func(id string) (string, bool)
}

// Do is like Client.Do, but addresses a member by its node ID.
func (m Members) Do(ctx context.Context, id string, q Call, out any) error {
	base, err := m.URL(id)
	if err != nil {
		return err
	}
	return m.Client.Do(ctx, base, q, out)
}

// Open is like Client.Open, but addresses a member by its node ID.
func (m Members) Open(ctx context.Context, id string, q Call) (*http.Response, error) {
	base, err := m.URL(id)
	if err != nil {
		return nil, err
	}
	return m.Client.Open(ctx, base, q)
}

// URL returns a member's base URL.
func (m Members) URL(id string) (string, error) {
	addr, ok := m.Addr(id)
	if !ok {
		return "", errs.New(errs.NotFound, "node %q is no longer a member of the cluster", id)
	}
	return URL(id, addr), nil
}
