package forge

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// azure identifies Azure DevOps, for which only pushes are supported. It does not sign deliveries, and names the event and
// the delivery only in the body. Its deliveries are authenticated by the password in the basic authentication header.
const azure fsm.GitProvider = "azure"

// Delivery is a webhook request from a git server. Its body is parsed only on request, so that it can be verified first.
type Delivery struct {
	// Verify reports whether the delivery was sent by a server that has the secret.
	Verify func(secret string) bool

	provider  fsm.GitProvider
	event, id string
	payload   []byte // JSON
}

// NewDelivery identifies the git server by the headers. Gitea also sends GitHub's headers, so it is checked first.
func NewDelivery(h http.Header, body []byte) Delivery {
	payload := body
	if media, _, _ := mime.ParseMediaType(h.Get("Content-Type")); media == "application/x-www-form-urlencoded" { // GitHub's default
		payload = nil // fails to parse as JSON
		if form, err := url.ParseQuery(string(body)); err == nil {
			payload = []byte(form.Get("payload"))
		}
	}
	switch {
	case h.Get("X-Gitea-Event") != "": // Gitea signs only the payload
		return Delivery{signed(h.Get("X-Gitea-Signature"), payload), fsm.Gitea, h.Get("X-Gitea-Event"), h.Get("X-Gitea-Delivery"), payload}
	case h.Get("X-GitHub-Event") != "":
		signature, ok := strings.CutPrefix(h.Get("X-Hub-Signature-256"), "sha256=")
		if !ok {
			signature = ""
		}
		return Delivery{signed(signature, body), fsm.GitHub, h.Get("X-GitHub-Event"), h.Get("X-GitHub-Delivery"), payload}
	case h.Get("X-Gitlab-Event") != "":
		return Delivery{sameToken(h.Get("X-Gitlab-Token")), fsm.GitLab, h.Get("X-Gitlab-Event"), h.Get("X-Gitlab-Event-UUID"), payload}
	}
	_, password, _ := (&http.Request{Header: h}).BasicAuth()
	return Delivery{Verify: func(secret string) bool { return password != "" && sameToken(password)(secret) }, provider: azure, payload: body}
}

// signed returns a function that checks a hex-encoded HMAC of the raw body.
func signed(signature string, raw []byte) func(string) bool {
	return func(secret string) bool {
		mac := hmac.New(sha256.New, []byte(secret))
		_, _ = mac.Write(raw) // never fails
		got, err := hex.DecodeString(signature)
		return hmac.Equal(got, mac.Sum(nil)) && err == nil
	}
}

// sameToken returns a function that compares token with the secret in constant time.
func sameToken(token string) func(string) bool {
	return func(secret string) bool {
		a, b := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(secret))
		return subtle.ConstantTimeCompare(a[:], b[:]) == 1
	}
}

// IsPullRequest reports whether the delivery is about a pull request.
func (d Delivery) IsPullRequest() bool {
	return d.event == "pull_request" || d.event == "Merge Request Hook"
}

// PullRequest parses a verified delivery about a pull request.
func (d Delivery) PullRequest() (PullRequestEvent, error) {
	return parsePullRequest(d.provider, d.payload)
}

func invalidPayload(err error) *errs.Error {
	return errs.New(errs.InvalidJSON, "cannot parse the webhook delivery: %w", err).WithHint("set the content type to application/json on the git server")
}
