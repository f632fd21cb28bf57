package cluster

import (
	"context"
	"net"
	"net/http"
	"time"

	"kontiki/pki"
)

// Visitor returns a client for PeerURL URLs that authenticates with a node's keys, for callers that do not run that
// node's Port. The parameter within is the connection timeout.
func Visitor(keys *pki.Bundle, within time.Duration) *http.Client {
	return &http.Client{Transport: newPeerClient(func(ctx context.Context, id, addr string) (net.Conn, error) {
		return dialWith(ctx, keys, id, addr, protoHTTP, within)
	})}
}
