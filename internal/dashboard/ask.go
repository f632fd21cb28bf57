package dashboard

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// asker asks the API in this process for one request of a user.
type asker struct {
	api   http.Handler
	of    *http.Request
	token string
	// tokenID is Me.ID, once the API has accepted token.
	tokenID string

	once  string        // tells a form that is sent twice from two; "" for none
	sent  int           // how much was ordered under it
	index string        // of the log, at which the last change was
	node  string        // that answered
	stale time.Duration // how old its state may be

	earliest, latest uint64 // indices of the log that the answers reflect at least; 0 before the first
}

// get asks for a path of the API, escaped, and reads the answer; what the API refuses is an *errs.Error.
func (a *asker) get(path string, query url.Values, into any) error {
	r, err := a.request(path, query)
	if err != nil {
		return err
	}
	return a.answer(r, into)
}

// send orders something: method and path as in api.Rules, body as JSON, nil for none. into is nil when the answer does not matter.
func (a *asker) send(method, path string, query url.Values, body, into any) error {
	content, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("ask the API: %w", err)
	}
	if body == nil {
		content = nil
	}
	return a.stream(method, path, query, api.ContentTypeJSON, bytes.NewReader(content), into)
}

// stream is send with a body of any type, which is read as it comes.
func (a *asker) stream(method, path string, query url.Values, kind string, body io.Reader, into any) error {
	r, err := a.request(path, query)
	if err != nil {
		return err
	}
	r.Method, r.Body = method, io.NopCloser(body)
	r.ContentLength = -1
	if b, is := body.(*bytes.Reader); is {
		r.ContentLength = int64(b.Len())
	}
	if r.ContentLength != 0 {
		r.Header.Set("Content-Type", kind)
	}
	if a.once != "" {
		a.sent++
		r.Header.Set(api.HeaderKey, a.once+"-"+strconv.Itoa(a.sent))
	}
	return a.answer(r, into)
}

// answer has the API answer a request.
func (a *asker) answer(r *http.Request, into any) error {
	w := &answer{header: http.Header{}, status: http.StatusOK}
	a.api.ServeHTTP(w, r)
	if w.status >= http.StatusBadRequest {
		var refused api.ErrorBody
		if err := json.Unmarshal(w.body.Bytes(), &refused); err != nil {
			return errs.New(errs.Internal, "the API answered with status %d", w.status)
		}
		return &refused.Error.Error
	}
	a.note(w.header)
	if r.Method != http.MethodGet {
		a.index = cmp.Or(w.header.Get(api.HeaderIndex), a.index)
	}
	if into == nil || w.body.Len() == 0 {
		return nil
	}
	if err := json.Unmarshal(w.body.Bytes(), into); err != nil {
		return fmt.Errorf("read the API's answer: %w", err)
	}
	return nil
}

// request is one to the API in the name of who asks for the page.
func (a *asker) request(path string, query url.Values) (*http.Request, error) {
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	r, err := http.NewRequestWithContext(api.WithVia(a.of.Context(), fsm.ViaPage), http.MethodGet, path, http.NoBody)
	if err != nil {
		return nil, fmt.Errorf("ask the API: %w", err)
	}
	r.Host, r.RemoteAddr, r.TLS, r.RequestURI = a.of.Host, a.of.RemoteAddr, a.of.TLS, path
	r.Header.Set("Authorization", "Bearer "+a.token)
	for _, name := range []string{"X-Forwarded-For", "X-Real-Ip", api.HeaderRequestID} { // for the audit
		if values := a.of.Header.Values(name); len(values) > 0 {
			r.Header[name] = values
		}
	}
	if index := seen(a.of); index != "" {
		r.Header.Set(api.HeaderMinIndex, index)
	}
	return r, nil
}

// note keeps what an answer says of itself.
func (a *asker) note(h http.Header) {
	if node := h.Get(api.HeaderNode); node != "" {
		a.node = node
	}
	if index, err := strconv.ParseUint(h.Get(api.HeaderIndex), 10, 64); err == nil {
		a.latest = max(a.latest, index)
		a.earliest = min(cmp.Or(a.earliest, index), index)
	}
	if ms, err := strconv.ParseInt(h.Get(api.HeaderStale), 10, 64); err == nil {
		a.stale = max(a.stale, time.Duration(ms)*time.Millisecond)
	}
}

// most is how many items the API gives at once.
const most = 200

// all asks for every part of a list.
func all[T any](a *asker, path string, query url.Values) ([]T, error) {
	q := url.Values{"limit": {strconv.Itoa(most)}}
	for name, v := range query {
		q[name] = v
	}
	var out []T
	for {
		var part api.Page[T]
		if err := a.get(path, q, &part); err != nil {
			return nil, err
		}
		out = append(out, part.Items...)
		if part.NextCursor == "" {
			return out, nil
		}
		q.Set("cursor", part.NextCursor)
	}
}

// answer keeps the API's answer.
type answer struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *answer) Header() http.Header         { return w.header }
func (w *answer) WriteHeader(status int)      { w.status = status }
func (w *answer) Write(b []byte) (int, error) { return w.body.Write(b) }
