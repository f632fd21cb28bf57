package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"net/http"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// apiClient is the API client for one user request. It is its own transport, which calls the API in process with the
// user's token and address. It is not safe for concurrent use.
type apiClient struct {
	*client.Client
	handler  http.Handler
	incoming *http.Request
	token    string
	// tokenID is Me.ID, once the API has accepted token.
	tokenID string
	// download, if not nil, receives a successful response instead of the client.
	download http.ResponseWriter
	// relayErrors makes download receive an error response too.
	relayErrors bool

	idempotencyKey string        // idempotency key of the form; "" for none
	sent           int           // number of requests sent with that key
	index          string        // log index of the last change
	node           string        // node that responded
	stale          time.Duration // maximum age of the responding node's state

	earliest, latest uint64 // lowest and highest log index of the responses; 0 before the first
}

// client returns an API client that acts for the sender of r. token may be empty.
func (s *server) client(r *http.Request, token string) *apiClient {
	a := &apiClient{handler: s.api, incoming: r, token: token}
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	// A page shows an error at once instead of waiting for retries, and the API applies its own timeouts.
	a.Client, _ = client.New(client.Config{Addresses: []string{"http://localhost"}, Patience: -1, Idle: 24 * time.Hour,
		HTTPClient: &http.Client{Transport: a, CheckRedirect: noRedirects}}) // cannot fail: the configuration is constant
	return a
}

// RoundTrip implements http.RoundTripper. It withholds the response headers, so the client never tracks a log index.
func (a *apiClient) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &response{header: http.Header{}, status: http.StatusOK, download: a.download, relayErrors: a.relayErrors}
	a.serve(w, r)
	if w.status < http.StatusBadRequest {
		a.record(r, w.header)
	}
	return &http.Response{StatusCode: w.status, Status: strconv.Itoa(w.status), Body: io.NopCloser(&w.body)}, nil
}

// serve passes a request to the API as if the user had sent it. The idempotency key comes from the form and the minimum log
// index from the browser, because both outlive the client.
func (a *apiClient) serve(w http.ResponseWriter, r *http.Request) {
	r = r.Clone(api.WithVia(r.Context(), fsm.ViaPage))
	r.URL.Scheme, r.URL.Host, r.Body = "", "", cmp.Or[io.ReadCloser](r.Body, http.NoBody)
	r.Host, r.RemoteAddr, r.TLS, r.RequestURI = a.incoming.Host, a.incoming.RemoteAddr, a.incoming.TLS, r.URL.RequestURI()
	r.Header.Set("Authorization", "Bearer "+a.token)
	for _, name := range []string{"X-Forwarded-For", "X-Real-Ip", api.HeaderRequestID} { // for the audit log
		if values := a.incoming.Header.Values(name); len(values) > 0 {
			r.Header[name] = values
		}
	}
	if index := minIndex(a.incoming); index != "" {
		r.Header.Set(api.HeaderMinIndex, index)
	}
	r.Header.Del(api.HeaderEnd) // a download goes straight to the browser
	r.Header.Del(api.HeaderKey)
	if a.idempotencyKey != "" && r.Method != http.MethodGet {
		a.sent++
		r.Header.Set(api.HeaderKey, a.idempotencyKey+"-"+strconv.Itoa(a.sent))
	}
	a.handler.ServeHTTP(w, r)
}

// record saves the node, log index and staleness from the headers of a successful response.
func (a *apiClient) record(r *http.Request, h http.Header) {
	a.node = cmp.Or(h.Get(api.HeaderNode), a.node)
	if r.Method != http.MethodGet {
		a.index = cmp.Or(h.Get(api.HeaderIndex), a.index)
	}
	if index, err := strconv.ParseUint(h.Get(api.HeaderIndex), 10, 64); err == nil {
		a.latest = max(a.latest, index)
		a.earliest = min(cmp.Or(a.earliest, index), index)
	}
	if ms, err := strconv.ParseInt(h.Get(api.HeaderStale), 10, 64); err == nil {
		a.stale = max(a.stale, time.Duration(ms)*time.Millisecond)
	}
}

// response is an http.ResponseWriter that buffers the API's response, or streams a successful download to the browser.
type response struct {
	header      http.Header
	status      int
	body        bytes.Buffer
	download    http.ResponseWriter
	relayErrors bool
}

func (w *response) streams() bool {
	return w.download != nil && (w.status == http.StatusOK || w.status == http.StatusSwitchingProtocols || w.relayErrors)
}

func (w *response) Header() http.Header { return w.header }

func (w *response) WriteHeader(status int) {
	if w.status = status; w.streams() {
		maps.Copy(w.download.Header(), w.header)
		w.download.WriteHeader(status)
	}
}

func (w *response) Write(b []byte) (int, error) {
	if w.streams() {
		return w.download.Write(b)
	}
	return w.body.Write(b)
}

// Unwrap lets the API extend the write deadline of a download, and take over the connection for a WebSocket.
func (w *response) Unwrap() http.ResponseWriter { return w.download }

// all fetches every page of a list.
func all[T any](ctx context.Context, list func(context.Context, client.List) (api.Page[T], error)) (items []T, err error) {
	for item, err := range client.All(func(l client.List) (api.Page[T], error) { return list(ctx, l) }) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// errOf discards the result of a call, and returns its error.
func errOf[T any](_ T, err error) error { return err }
