package node

import (
	"context"
	"net"
	"net/http"
	"time"

	"kontiki/internal/base/deadline"
)

// Default read and write timeouts for API requests. The API extends them for uploads and streams.
const (
	apiReadTimeout  = 30 * time.Second
	apiWriteTimeout = time.Minute
)

// apiOnIngress returns the handler that serves the API on its domain at the ingress. It applies the API listener's
// timeouts, because the ingress listener has none. n.api is set before the first request arrives.
func (n *Node) apiOnIngress() http.Handler {
	n.apiCtx, n.cancelAPI = context.WithCancel(context.Background())
	n.onClose(n.cancelAPI)
	return deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, now := http.NewResponseController(w), time.Now()
		// Set a read deadline only if there is a body. Otherwise net/http is already reading from the connection in the
		// background, and the deadline would cancel the request.
		if r.ContentLength != 0 {
			_ = conn.SetReadDeadline(now.Add(apiReadTimeout))
		}
		_ = conn.SetWriteDeadline(now.Add(apiWriteTimeout))
		defer func() { _ = conn.SetWriteDeadline(time.Time{}) }() // clear the deadline: the connection may serve other requests
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(n.apiCtx, cancel)()
		n.api.ServeHTTP(w, r.WithContext(ctx))
	}))
}

// apiServer holds the API, which is served on its own port and on its domain at the ingress.
type apiServer struct {
	apiListener net.Listener
	api         http.Handler
	apiCtx      context.Context // cancelled to end API streams that go through the ingress
	cancelAPI   context.CancelFunc
}
