package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"sync"

	"kontiki/api"
)

// events proxies the API's deployment event stream and adds heartbeats.
func (s *site) events(w http.ResponseWriter, r *http.Request) {
	ctx, leave := context.WithCancel(r.Context())
	out := &stream{ResponseWriter: w, begun: make(chan struct{})}
	var pulse sync.WaitGroup
	pulse.Go(func() { s.beats(s.visit(r.WithContext(ctx), tokenOf(r)), out) })
	defer pulse.Wait()
	defer leave()
	s.pass(out, r, "/api/events", nil)
}

// logEvents proxies a project's log stream.
func (s *site) logEvents(w http.ResponseWriter, r *http.Request) {
	s.pass(w, r, "/api/projects/"+url.PathEscape(r.PathValue("project"))+"/logs", url.Values{"follow": {"true"}})
}

// pass proxies an API stream, adding the token that a browser's EventSource cannot send.
func (s *site) pass(w http.ResponseWriter, r *http.Request, path string, query url.Values) {
	q := r.URL.Query()
	for name, v := range query {
		q[name] = v
	}
	a := &apiClient{api: s.api, of: r, token: tokenOf(r)}
	asked, err := a.request(path, q)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	asked.Method = r.Method // keep HEAD, for which the API does not start an endless stream
	if last := r.Header.Get(api.HeaderLastEvent); last != "" {
		asked.Header.Set(api.HeaderLastEvent, last)
	}
	s.api.ServeHTTP(w, asked)
}
