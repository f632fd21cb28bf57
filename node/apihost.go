package node

import (
	"context"
	"net/http"
	"time"

	"kontiki/internal/base/deadline"
)

// How long a request to the API may take to come and to be answered. The API itself gives uploads and streams their own times.
const (
	apiRead  = 30 * time.Second
	apiWrite = time.Minute
)

// throughIngress serves the API to those who come to its host at the ingress, by the limits of its own listener: the one for users has none.
// n.api is there before the first request is.
func (n *Node) throughIngress() http.Handler {
	n.apiEnds, n.endAPI = context.WithCancel(context.Background())
	n.onClose(n.endAPI)
	return deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, now := http.NewResponseController(w), time.Now()
		if r.ContentLength != 0 { // without a body, net/http is already reading ahead, and a timeout would cancel the request
			_ = conn.SetReadDeadline(now.Add(apiRead))
		}
		_ = conn.SetWriteDeadline(now.Add(apiWrite))
		defer func() { _ = conn.SetWriteDeadline(time.Time{}) }() // the connection may serve other requests
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(n.apiEnds, cancel)()
		n.api.ServeHTTP(w, r.WithContext(ctx))
	}))
}
