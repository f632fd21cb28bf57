// Package peer carries calls between nodes: questions and answers in JSON or as they are, and refusals as the project's
// errors. Who may ask is checked before, by the port that both ends speak through.
package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
)

const (
	mostRefusal = 64 << 10 // bytes that are read of a refusal
	mostAnswer  = 64 << 20 // of an answer in JSON
)

// Call is a question to another node.
type Call struct {
	Method string // GET when empty
	Path   string // with its query
	// In is sent as JSON. Body, which has Size bytes, is sent as it is instead.
	In   any
	Body io.Reader
	Size int64
	// Within is how long the call may take, reading its answer included; 0 leaves that to the context.
	Within time.Duration
}

// Client asks other nodes.
type Client struct {
	// HTTP reaches the nodes, and no others than those that are named.
	HTTP *http.Client
	// Answered is told of every answer, when it is set: from whom it is, and when the question went and the answer came.
	Answered func(node string, asked, answered time.Time, header http.Header)
}

// Ask puts a question to the node at base and reads its answer into out, which may be nil. What the node refuses is an error of
// the code that it gives; Unavailable: it does not answer.
func (c Client) Ask(ctx context.Context, base string, q Call, out any) error {
	if q.Within > 0 {
		limited, cancel := context.WithTimeout(ctx, q.Within)
		defer cancel()
		ctx = limited
	}
	res, err := c.Open(ctx, base, q)
	if err != nil {
		return err
	}
	defer Discard(res)
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(res.Body, mostAnswer)).Decode(out); err != nil {
		return errs.New(errs.Unavailable, "read the answer of node %s: %w", name(base), err)
	}
	return nil
}

// Open is Ask for an answer that the caller reads and closes. It heeds no Within.
func (c Client) Open(ctx context.Context, base string, q Call) (*http.Response, error) {
	req, err := q.request(ctx, base)
	if err != nil {
		return nil, errs.New(errs.Invalid, "ask node %s: %w", name(base), err)
	}
	asked := time.Now()
	res, err := c.HTTP.Do(req)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "node %s does not answer: %w", name(base), err).WithHint("check that it runs and can be reached")
	}
	if c.Answered != nil {
		c.Answered(name(base), asked, time.Now(), res.Header)
	}
	if res.StatusCode/100 == 2 {
		return res, nil
	}
	defer Discard(res)
	return nil, refusal(res, name(base), q.Path)
}

func (q Call) request(ctx context.Context, base string) (*http.Request, error) {
	body, size := q.Body, q.Size
	if q.In != nil {
		text, err := json.Marshal(q.In)
		if err != nil {
			return nil, err
		}
		body, size = bytes.NewReader(text), int64(len(text))
	}
	if body == nil {
		body = http.NoBody
	}
	req, err := http.NewRequestWithContext(ctx, q.Method, strings.TrimSuffix(base, "/")+q.Path, body)
	if err != nil {
		return nil, err
	}
	req.ContentLength = size
	return req, nil
}

// refusal reads the error that a node gives. Earlier versions give some as text, and HEAD has no body.
func refusal(res *http.Response, node, path string) error {
	text, _ := io.ReadAll(io.LimitReader(res.Body, mostRefusal)) // what there is of it
	var r refused
	if json.Unmarshal(text, &r) == nil && r.Error != nil && r.Error.Code != "" {
		return r.Error
	}
	if res.StatusCode == http.StatusNotFound {
		path, _, _ = strings.Cut(path, "?")
		return errs.New(errs.NotFound, "node %s has no %s", node, path)
	}
	return errs.New(errs.Unavailable, "node %s answers %w", node, Text{res.StatusCode, strings.TrimSpace(string(text))})
}

// Text is a refusal that has no code, as earlier versions give some.
type Text struct {
	Status int
	Said   string
}

// Error implements error.
func (t Text) Error() string {
	return strings.TrimSuffix(strconv.Itoa(t.Status)+" "+http.StatusText(t.Status)+": "+t.Said, ": ")
}

// Discard closes an answer and reads a short rest before, so that the connection can be used again.
func Discard(res *http.Response) {
	_, _ = io.CopyN(io.Discard, res.Body, mostRefusal) // best effort
	_ = res.Body.Close()                               // nothing was written
}

// name says which node is meant by an address, for messages.
func name(base string) string {
	u, err := url.Parse(base)
	switch {
	case err != nil:
		return base
	case u.User.Username() != "":
		return u.User.Username()
	}
	return u.Host
}
