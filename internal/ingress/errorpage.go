package ingress

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"kontiki/errs"
	"kontiki/internal/ingress/rules"
)

const page = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>%[1]d %[2]s</title>
<style>body{font:16px/1.5 system-ui,sans-serif;max-width:36em;margin:15vh auto;padding:0 1em;color:#222;background:#fff}
small{color:#666}@media(prefers-color-scheme:dark){body{color:#ddd;background:#111}small{color:#999}}</style>
<h1>%[2]s</h1><p>%[3]s</p><p>%[4]s</p><p><small>%[1]d · Request ID: %[5]s</small></p></html>
`

// problem is the JSON body of an error response.
type problem struct {
	Error struct {
		*errs.Error
		RequestID string `json:"request_id"`
	} `json:"error"`
}

// noRouteError returns the error for a host without a route.
func noRouteError(host string, route Route) *errs.Error {
	if route.Project != "" {
		return errs.New(errs.NotFound, "project %q has no live deployment for host %q", route.Project, errs.Clip(host)).WithField("host").
			WithHint("wait for a deployment to go live: kontiki status %s", route.Project)
	}
	return errs.New(errs.NotFound, "no project uses the host %q", errs.Clip(host)).WithField("host").
		WithHint("check the spelling, or add the domain to its project")
}

const unavailableMessage = "this service is temporarily unavailable"

// neutral returns the error that a site's visitors see in place of e. It has the same code, but names no project and has no
// hints for operators.
func neutral(e *errs.Error) *errs.Error {
	message, hint := unavailableMessage, "please try again later"
	switch errs.Status(e.Code) {
	case http.StatusNotFound:
		message, hint = "this site was not found", "check the address and try again"
	case http.StatusConflict:
		message, hint = "this site is no longer available at this address", ""
	case http.StatusRequestEntityTooLarge:
		message, hint = "the request is too large", "reduce the size of the request"
	case http.StatusGatewayTimeout:
		message, hint = "the request timed out", "the request may still have been processed, so check the result before you retry"
	}
	return &errs.Error{Code: e.Code, Message: message, Field: e.Field, Hint: hint}
}

// reject sends a visitor the neutral form of e, and logs e under the response's request ID. Client errors are logged at debug
// level, because scanners cause many of them.
func (g *Ingress) reject(w http.ResponseWriter, r *http.Request, e *errs.Error) {
	id, level := newRequestID(), slog.LevelInfo
	if errs.Status(e.Code) < http.StatusInternalServerError && e.Code != errs.Conflict {
		level = slog.LevelDebug
	}
	g.cfg.Logger.Log(r.Context(), level, "request rejected", "host", errs.Clip(r.Host), "request_id", id, "error", e)
	writeError(w, r, neutral(e), id)
}

func newRequestID() string { return rand.Text()[:16] }

// refuse writes an error response and returns its request ID.
func refuse(w http.ResponseWriter, r *http.Request, e *errs.Error) string {
	id := newRequestID()
	writeError(w, r, e, id)
	return id
}

// writeError writes an error response, as HTML for browsers and as JSON otherwise.
func writeError(w http.ResponseWriter, r *http.Request, e *errs.Error, id string) {
	status := errs.Status(e.Code)
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "1")
	}
	if strings.Contains(r.Header.Get("Accept"), "text/html") {
		h.Set("Content-Type", "text/html; charset=utf-8")
		w.WriteHeader(status)
		fmt.Fprintf(w, page, status, http.StatusText(status), rules.Sentence(e.Message), rules.Sentence(e.Hint), id)
		return
	}
	var body problem
	body.Error.Error, body.Error.RequestID = e, id
	h.Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}
