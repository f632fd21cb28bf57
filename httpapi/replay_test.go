package httpapi_test

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
)

func TestOneHundredRequestsOneDeployment(t *testing.T) {
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 0, 1)
	ids := make([]string, 100)
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() {
			d, err := c.Deploy(client.WithKey(t.Context(), "the-key"), client.DeployRequest{Project: "hello",
				Archive: bytes.NewReader(archive("same")), Create: true})
			if err != nil {
				t.Error(err)
			}
			ids[i] = d.ID
		})
	}
	wg.Wait()
	if slices.Sort(ids); ids[0] == "" || len(slices.Compact(ids)) != 1 {
		t.Errorf("deployments %v", slices.Compact(ids))
	}
	n := 0
	for range g.replicas[0].State().Deployments("") {
		n++
	}
	if n != 1 {
		t.Errorf("%d deployments", n)
	}
	for name, r := range map[string]client.DeployRequest{
		"content": {Project: "hello", Archive: bytes.NewReader(archive("other")), How: client.How{Create: true}},
		"query":   {Project: "hello", Archive: bytes.NewReader(archive("same")), How: client.How{Create: true, Label: "x"}},
		"path":    {Project: "other", Archive: bytes.NewReader(archive("same")), How: client.How{Create: true}},
	} {
		_, err := c.Deploy(client.WithKey(t.Context(), "the-key"), r)
		if errs.CodeOf(err) != errs.IdempotencyReuse {
			t.Errorf("another %s under the same key: %v", name, err)
		}
	}
	// Idempotency keys are scoped to the token.
	made, err := c.CreateToken(t.Context(), api.TokenCreate{Name: "ci"})
	if err != nil {
		t.Fatal(err)
	}
	ci := g.client(t, made.Secret, 0)
	if d, err := ci.Deploy(client.WithKey(t.Context(), "the-key"), client.DeployRequest{Project: "hello", Archive: bytes.NewReader(archive("other"))}); err != nil || d.ID == ids[0] {
		t.Errorf("another token's key: %v", err)
	}
}

// A replay returns the original response, even if that contains a secret that is not stored.
func TestReplays(t *testing.T) {
	g := newGroup(t, 1, nil)
	for _, row := range []struct {
		name, method, path, body string
		status                   int
	}{
		{"project", "POST", "/api/projects", `{"name":"hello","metadata":{"a":"b"}}`, 201},
		{"project changed", "PATCH", "/api/projects/hello", `{"metadata":{"a":"c"}}`, 200},
		{"token", "POST", "/api/tokens", `{"name":"ci"}`, 201},
		{"join token", "POST", "/api/cluster/join-tokens", `{"ttl":"5m"}`, 201},
		{"settings", "PATCH", "/api/cluster/settings", `{"builds":9}`, 200},
		{"refusal", "POST", "/api/projects", `{"name":"hello"}`, 409},
		{"removals", "POST", "/api/cluster/peers/n1/removals", `{"count":6}`, 409},
		{"peer", "DELETE", "/api/cluster/peers/n2", "", 204},
		{"deletion", "DELETE", "/api/projects/hello", "", 204},
	} {
		t.Run(row.name, func(t *testing.T) {
			key := []string{"Idempotency-Key", "key-" + strings.ReplaceAll(row.name, " ", "-"), "X-Request-Id", "req-1"}
			first := g.ask(t, row.method, row.path, row.body, key...)
			second := g.ask(t, row.method, row.path, row.body, key...)
			if first.StatusCode != row.status || second.StatusCode != row.status {
				t.Fatalf("status %d, then %d: %s", first.StatusCode, second.StatusCode, read(t, second))
			}
			if a, b := read(t, first), read(t, second); a != b {
				t.Errorf("answers differ:\n%s\n%s", a, b)
			}
			if first.Header.Get("Idempotency-Replayed") != "" || second.Header.Get("Idempotency-Replayed") != "true" {
				t.Error("Idempotency-Replayed")
			}
			if first.Header.Get("Location") != second.Header.Get("Location") {
				t.Error("Location differs")
			}
			if first.Header.Get("X-Kontiki-Index") != second.Header.Get("X-Kontiki-Index") || first.Header.Get("X-Kontiki-Index") == "" {
				t.Errorf("index %q, then %q", first.Header.Get("X-Kontiki-Index"), second.Header.Get("X-Kontiki-Index"))
			}
		})
	}
	// The same JSON document with different formatting is the same request.
	a := g.ask(t, "POST", "/api/projects", `{"name":"x1","metadata":{"a":"1","b":"2"}}`, "Idempotency-Key", "form")
	b := g.ask(t, "POST", "/api/projects", ` {"metadata":{"b":"2","a":"1"}, "name":"x1"}`, "Idempotency-Key", "form")
	if a.StatusCode != 201 || b.StatusCode != 201 {
		t.Errorf("status %d, then %d", a.StatusCode, b.StatusCode)
	}
	if c := g.ask(t, "POST", "/api/projects", `{"name":"x2"}`, "Idempotency-Key", "form"); c.StatusCode != http.StatusConflict {
		t.Errorf("another document: %d", c.StatusCode)
	}
}

func TestSecretsDoNotComeFromTheKeyAlone(t *testing.T) {
	g := newGroup(t, 1, nil)
	a := g.client(t, adminSecret, 0)
	one, err := a.CreateToken(t.Context(), api.TokenCreate{Name: "one"})
	if err != nil {
		t.Fatal(err)
	}
	b := g.client(t, one.Secret, 0)
	key := func() context.Context { return client.WithKey(t.Context(), "same") }
	two, err := a.CreateToken(key(), api.TokenCreate{Name: "two"})
	if err != nil {
		t.Fatal(err)
	}
	three, err := b.CreateToken(key(), api.TokenCreate{Name: "three"})
	if err != nil {
		t.Fatal(err)
	}
	if two.Secret == three.Secret || len(two.Secret) < 40 || len(one.Secret) < 40 {
		t.Errorf("secrets %q %q %q", one.Secret, two.Secret, three.Secret)
	}
}
