package node

import (
	"context"
	"net/http"
	"time"

	"kontiki/internal/base/deadline"
)

// Default read and write timeouts for API requests. The API extends them for uploads and streams.
const (
	apiRead  = 30 * time.Second
	apiWrite = time.Minute
)

// throughIngress returns the handler that serves the API on its domain at the ingress. It applies the API listener's
// timeouts, because the ingress listener has none. n.api is set before the first request arrives.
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
