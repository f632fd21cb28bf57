package rules

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
)

const page = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>%[1]s</title>
<style>body{font:16px/1.5 system-ui,sans-serif;max-width:36em;margin:15vh auto;padding:0 1em;color:#222;background:#fff}
@media(prefers-color-scheme:dark){body{color:#ddd;background:#111}}</style>
<h1>%[1]s</h1><p>%[2]s</p><p>%[3]s</p></html>
`

// refuse writes an error response like the ingress does: as HTML for browsers and as JSON otherwise.
func refuse(w http.ResponseWriter, r *http.Request, e *errs.Error) {
	status := errs.Status(e.Code)
	if status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	writeError(w, r, e, []byte(fmt.Sprintf(page, http.StatusText(status), Sentence(e.Message), Sentence(e.Hint))))
}

func writeError(w http.ResponseWriter, r *http.Request, e *errs.Error, page []byte) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	body, kind := page, "text/html; charset=utf-8"
	if !strings.Contains(r.Header.Get("Accept"), "text/html") {
		var problem struct {
			Error struct {
				*errs.Error
				RequestID string `json:"request_id"`
			} `json:"error"`
		}
		problem.Error.Error, problem.Error.RequestID = e, rand.Text()[:16]
		body, _ = json.Marshal(problem) // strings always encode
		kind = "application/json"
	}
	h.Set("Content-Type", kind)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(errs.Status(e.Code))
	if r.Method != http.MethodHead {
		_, _ = w.Write(body) // fails only if the client has disconnected
	}
}

// Sentence formats an error message or hint for an error page: capitalized, with a final period and HTML-escaped.
func Sentence(s string) string {
	if s == "" {
		return ""
	}
	return html.EscapeString(strings.ToUpper(s[:1]) + s[1:] + ".")
}

// seconds formats a duration for Retry-After: whole seconds, at least one.
func seconds(d time.Duration) string {
	return strconv.FormatInt(max(1, int64((d+time.Second-1)/time.Second)), 10)
}
