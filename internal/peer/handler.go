package peer

import (
	"encoding/json"
	"errors"
	"net/http"

	"kontiki/errs"
)

// refused is the body of every refusal.
type refused struct {
	Error *errs.Error `json:"error"`
}

// None is the answer without a body.
type None struct{}

// Serve makes a handler of a function that answers a question without a body.
func Serve[Out any](f func(r *http.Request) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		out, err := f(r)
		if err != nil {
			Refuse(w, err)
			return
		}
		Answer(w, out)
	}
}

// Take is Serve for a question that has a body in JSON, of most bytes.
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
	var long *http.MaxBytesError
	if errors.As(err, &long) {
		return errs.New(errs.TooLarge, "the question is over the limit of %d bytes", long.Limit)
	}
	return errs.New(errs.InvalidJSON, "read the question: %w", err)
}

// Answer answers with JSON; None with nothing.
func Answer(w http.ResponseWriter, out any) {
	if _, none := out.(None); none {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	write(w, http.StatusOK, out)
}

// Refuse answers with an error, of whose code and hint the asker learns.
func Refuse(w http.ResponseWriter, err error) {
	e := errs.From(err)
	write(w, errs.Status(e.Code), refused{e})
}

// Refusal gives what Refuse answers, for a connection that has no handler.
func Refusal(err error) (status int, body []byte, failed error) {
	e := errs.From(err)
	body, failed = json.Marshal(refused{e})
	return errs.Status(e.Code), body, failed
}

func write(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the asker is gone when this fails
}
