package harness

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/forge/forgetest"
)

// Webhook sends deliveries as GitHub does: once, and without an API token.
type Webhook struct {
	Client      *http.Client
	URL, Secret string
}

func (w Webhook) Send(t *testing.T, body string, headers []string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, w.URL, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for pair := range slices.Chunk(append(headers, "Content-Type", api.ContentTypeJSON), 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := w.Client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); err != nil || res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("the delivery failed with %s: %s, %v", res.Status, text, err)
	}
}

func (w Webhook) PullRequest(t *testing.T, r *Repository, pull forgetest.PullRequest) {
	t.Helper()
	r.Git("update-ref", fmt.Sprintf("refs/pull/%d/head", pull.Number), pull.Commit)
	body, headers := pull.Delivery(fsm.GitHub, w.Secret)
	w.Send(t, body, headers)
}

// DeliverWebhook sends a signed GitHub push event to a node and returns the response.
func DeliverWebhook(t *testing.T, n *Node, project, secret, body string) (status int, answer api.HookAnswer) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.APIAddr+"/hooks/"+project, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	mac := hmac.New(sha256.New, []byte(secret))
	_, _ = mac.Write([]byte(body)) // never fails
	for name, value := range map[string]string{"Content-Type": "application/json", "X-GitHub-Event": "push", "X-GitHub-Delivery": "72d3162e-cc78-11e3",
		"X-Hub-Signature-256": "sha256=" + hex.EncodeToString(mac.Sum(nil))} {
		req.Header.Set(name, value)
	}
	res, err := NoKeepAlive.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode < 300 {
		err = json.NewDecoder(res.Body).Decode(&answer)
	}
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, answer
}
