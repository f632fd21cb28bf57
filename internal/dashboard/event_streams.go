package dashboard

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"sync"

	"kontiki/api"
)

// events proxies the API's deployment event stream and adds heartbeats.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	out := &stream{ResponseWriter: w, started: make(chan struct{})}
	var heartbeat sync.WaitGroup
	heartbeat.Go(func() { s.sendHeartbeats(s.newRequest(r.WithContext(ctx), tokenOf(r)), out) })
	defer heartbeat.Wait()
	defer cancel()
	s.proxy(out, r, "/api/events", nil)
}

// logEvents proxies a project's log stream.
func (s *server) logEvents(w http.ResponseWriter, r *http.Request) {
	s.proxy(w, r, "/api/projects/"+url.PathEscape(r.PathValue("project"))+"/logs", url.Values{"follow": {"true"}})
}

// proxy proxies an API stream, adding the token that a browser's EventSource cannot send.
func (s *server) proxy(w http.ResponseWriter, r *http.Request, path string, query url.Values) {
	q := r.URL.Query()
	maps.Copy(q, query)
	// Forward HEAD as HEAD, so that the API does not start an endless stream.
	req, err := http.NewRequestWithContext(r.Context(), r.Method, path+"?"+q.Encode(), nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if last := r.Header.Get(api.HeaderLastEvent); last != "" {
		req.Header.Set(api.HeaderLastEvent, last)
	}
	s.client(r, tokenOf(r)).serve(w, req)
}
