package rest

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"kontiki/errs"
)

// CurrentProject responds to a write with the project's current state.
func (c *Call) CurrentProject(status int, name string) error {
	p := c.Replica.State().Project(name)
	if p == nil {
		return DeletedSince("project", name)
	}
	return c.Reply(status, p)
}

// DeletedSince returns the error for a write whose object was deleted before the response could be built.
func DeletedSince(what, name string) error {
	return errs.New(errs.NotFound, "%s %q was deleted by another request after this update was applied", what, errs.Clip(name))
}

var typeJSON = []string{"application/json; charset=utf-8"}

// Send writes a response whose body is encoded JSON.
func (c *Call) Send(status int, body []byte) {
	h := c.Writer.Header()
	h["Content-Type"] = typeJSON
	c.SetHeader(h, "Content-Length", strconv.Itoa(len(body)))
	c.Writer.WriteHeader(status)
	_, _ = c.Writer.Write(body) // fails only if the client has disconnected
}

// Reply writes v as a JSON response.
func (c *Call) Reply(status int, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return errs.New(errs.Internal, "failed to encode the response: %w", err)
	}
	c.Send(status, body)
	return nil
}

// Empty responds with 204 No Content.
func (c *Call) Empty() error {
	c.Writer.WriteHeader(http.StatusNoContent)
	c.Writer.WriteHeaderNow()
	return nil
}

// Timeouts for reading a JSON body and for draining the body of a rejected request.
const (
	JSONTimeout  = 30 * time.Second
	DrainTimeout = 5 * time.Second
)

// ReadWithin sets the deadline for reading the request body. It does nothing if the connection does not support
// deadlines.
func (c *Call) ReadWithin(d time.Duration) {
	_ = http.NewResponseController(c.Writer).SetReadDeadline(time.Now().Add(d))
}

// extend replaces the server's default deadlines, which suit only short requests. It does nothing if the connection
// does not support deadlines.
func (c *Call) extend(read, write time.Time) {
	rc := http.NewResponseController(c.Writer)
	_ = rc.SetReadDeadline(read)
	_ = rc.SetWriteDeadline(write)
}

// ReplyCached responds with a pointer to a committed object. Such objects are immutable, so their JSON is cached by address.
func (c *Call) ReplyCached(o any) error {
	body, ok := c.bodies.get(o)
	if !ok {
		var err error
		if body, err = json.Marshal(o); err != nil {
			return errs.New(errs.Internal, "failed to encode the response: %w", err)
		}
		c.bodies.put(o, body)
	}
	c.Send(http.StatusOK, body)
	return nil
}
