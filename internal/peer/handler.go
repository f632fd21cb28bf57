package peer

import (
	"encoding/json"
	"errors"
	"net/http"

	"kontiki/errs"
)

// refused is the body of every error response.
type refused struct {
	Error *errs.Error `json:"error"`
}

// None is a response without a body.
type None struct{}

// Serve turns f into a handler for requests without a body.
func Serve[Out any](f func(r *http.Request) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		out, err := f(r)
		if err != nil {
			Refuse(w, err)
			return
		}
		Respond(w, out)
	}
}

// Take is like Serve for requests with a JSON body. The parameter most limits the body's size in bytes.
func Take[In, Out any](most int64, f func(r *http.Request, in In) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		r.Body = http.MaxBytesReader(w, r.Body, most)
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			Refuse(w, unreadable(err))
			return
		}
		Serve(func(r *http.Request) (Out, error) { return f(r, in) })(w, r)
	}
}

func unreadable(err error) error {
	if long, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errs.New(errs.TooLarge, "the request exceeds the limit of %d bytes", long.Limit)
	}
	return errs.New(errs.InvalidJSON, "failed to read the request: %w", err)
}

// Respond writes out as a JSON response, or 204 for None.
func Respond(w http.ResponseWriter, out any) {
	if _, none := out.(None); none {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	write(w, http.StatusOK, out)
}

// Refuse writes an error response, including the error's code and hint.
func Refuse(w http.ResponseWriter, err error) {
	e := errs.From(err)
	write(w, errs.Status(e.Code), refused{e})
}

// Refusal returns the response that Refuse would write, for connections without a handler.
func Refusal(err error) (status int, body []byte, failed error) {
	e := errs.From(err)
	body, failed = json.Marshal(refused{e})
	return errs.Status(e.Code), body, failed
}

func write(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}
