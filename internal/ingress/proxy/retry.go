package proxy

import (
	"errors"
	"net/http"

	"kontiki/fsm"
)

// retryable reports whether a request to an application may be sent again after it failed with err. Every gRPC call is
// a POST, so an h2c request is also retried if it was never sent.
func retryable(r *http.Request, d *fsm.Deployment, err error) bool {
	return repeatable(r) || d.Spec.Edge.Protocol == fsm.ProtocolH2C && !errors.As(err, new(sentError))
}

// moved returns the new endpoint of a container after a request to it failed, or "" if it has none. A restarted
// container has a different port. The lookup also corrects the endpoint for later requests.
func (p *Proxy) moved(r *http.Request, project, deployment, stale string) string {
	if r.Context().Err() != nil {
		return ""
	}
	endpoint, err := p.endpoints.Endpoint(r.Context(), project, deployment, stale)
	if err != nil || endpoint == stale {
		return ""
	}
	return endpoint
}

// repeatable reports whether the request is safe to send twice.
func repeatable(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions) && r.ContentLength == 0
}
