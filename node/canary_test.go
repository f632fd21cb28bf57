package node

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/auth/oidc/oidctest"
	"kontiki/internal/secret/secrettest"
	"kontiki/testdata/canary"
)

// logBuffer is a log buffer that is safe for concurrent use.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (w *logBuffer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.b.Write(p)
}

func (w *logBuffer) bytes() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.b.Bytes())
}

// Planted secrets never appear in plaintext in the data directory, the logs or API responses. Keys appear only in their
// own files.
func TestSecretsNeverAppearInPlaintext(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	var log logBuffer
	cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	n1 := start(t, cfg)
	values := secrettest.Planted{Env: canary.New("env"), Credential: canary.New("credential"), Hook: canary.New("hook")}
	secrettest.Plant(t, n1.secrets, values, func(b ...fsm.Body) { n1.propose(t, b...) })
	c := dial(t, created.Token, n1)
	d := plantByAPI(t, c, values)
	factors := plantTOTP(t, n1, c)
	visible := canary.New("visible") // proves that the search works
	n1.propose(t, fsm.ProjectUpdate{Name: "hello", Metadata: map[string]string{"note": visible}})
	stored := n1.fsm.State().Deployment(d.ID).Spec.Env
	if env, err := n1.secrets.Env(t.Context(), stored); err != nil || env["PASSWORD"] != values.Env || env["DEPLOYED"] != values.Env {
		t.Fatalf("the deployment's environment is %v, %v", env, err)
	}
	if err := n1.cluster.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r, err := c.RotateSecrets(t.Context()); err != nil || r.Resealed < 6 { // the log now has values sealed with both keys
		t.Fatal(r, err)
	}
	if err := n1.cluster.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	checkTOTP(t, n1, c)
	hidden := append(factors, values.Env, values.Credential, values.Hook)

	seen := false
	for path, body := range responses(t, n1, created.Token, map[string]string{"project": "hello", "id": d.ID, "name": "forge"}) {
		clean(t, canary.In("GET "+path, body, hidden...))
		seen = seen || len(canary.In(path, body, visible)) > 0
	}
	if !seen {
		t.Error("no response contains the visible marker")
	}
	keys := n1.keys.Keys()
	if err := n1.stop(); err != nil {
		t.Fatal(err)
	}
	clean(t, canary.In("the node's log", log.bytes(), append(hidden, rawKeys(keys)...)...))
	found, err := canary.InFiles(cfg.DataDir, hidden...)
	clean(t, append(found, errText(err)...))
	checkFiles(t, cfg.DataDir, visible, keys)
}

// plantByAPI sends the values through the API with idempotency keys, and waits for the deployment that uses them.
func plantByAPI(t *testing.T, c *client.Client, v secrettest.Planted) fsm.Deployment {
	t.Helper()
	if _, err := c.ChangeEnv(t.Context(), "hello", api.EnvChange{Set: map[string]string{"PASSWORD": v.Env}}); err != nil {
		t.Fatal(err)
	}
	in := api.CredentialSet{Kind: fsm.CredentialGit, Server: "git.example.org", Username: "me", Secret: v.Credential}
	if _, err := c.SetCredential(t.Context(), "forge", in); err != nil {
		t.Fatal(err)
	}
	sso := oidctest.Start(t).Settings()
	sso.ClientSecret = v.Credential
	if _, err := c.SetSSO(t.Context(), sso); err != nil {
		t.Fatal(err)
	}
	receiver := httptest.NewServer(http.NotFoundHandler())
	defer receiver.Close()
	if _, err := c.SetChannel(t.Context(), "forge", api.ChannelSet{Kind: fsm.ChannelWebhook, URL: receiver.URL + "/" + v.Hook, Events: []string{fsm.EventsFailed}}); err != nil {
		t.Fatal(err)
	}
	if went, err := c.TestChannel(t.Context(), "forge"); err != nil || went.Delivered || strings.Contains(went.Error, v.Hook) {
		t.Fatalf("%+v, %v", went, err)
	}
	d, err := c.DeployUpload(t.Context(), client.Upload{Project: "hello", Archive: site(t, "first"),
		Deploy: api.Deploy{Complete: true, Spec: api.Spec{Env: map[string]string{"DEPLOYED": v.Env}}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Follow(t.Context(), d.ID, 0, func(api.Event) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if d, err = c.Deployment(t.Context(), d.ID); err != nil || d.Status != fsm.StatusActive {
		t.Fatalf("%+v %v", d.Failure, err)
	}
	return d
}

func rawKeys(keys map[string][]byte) (raw []string) {
	for _, key := range keys {
		raw = append(raw, string(key))
	}
	return raw
}

// checkFiles checks that the search can see into the log and the snapshots, and that each key is in its own file only.
func checkFiles(t *testing.T, dir, visible string, keys map[string][]byte) {
	t.Helper()
	found, err := canary.InFiles(dir, visible)
	text := strings.Join(append(found, errText(err)...), "\n")
	for _, where := range []string{"raft.db", "snapshots"} {
		if !strings.Contains(text, where) {
			t.Errorf("the search does not see into %s: it finds\n%s", where, text)
		}
	}
	for id, key := range keys {
		found, err := canary.InFiles(dir, string(key))
		own := filepath.Join(dir, secretsDir, id+".key")
		if err != nil || len(found) == 0 || slices.ContainsFunc(found, func(f string) bool { return !strings.HasPrefix(f, own+":") }) {
			t.Errorf("key %s is in %d places: %v", id, len(found), err)
		}
		if info, err := os.Stat(own); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v", own, err)
		}
	}
}

func errText(err error) []string {
	if err == nil {
		return nil
	}
	return []string{err.Error()}
}

func clean(t *testing.T, found []string) {
	t.Helper()
	for _, f := range found {
		t.Error(f)
	}
}

var parameter = regexp.MustCompile(`\{(\w+)\}`)

// responses requests every route in the OpenAPI document with the given parameters. Streams are read briefly.
func responses(t *testing.T, n *started, token string, parameters map[string]string) map[string][]byte {
	t.Helper()
	document, err := get(n, token, "/api/openapi.json", false)
	if err != nil {
		t.Fatal(err)
	}
	var listed struct {
		Paths map[string]map[string]struct{ Responses map[string]json.RawMessage } `json:"paths"`
	}
	if err := json.NewDecoder(bytes.NewReader(document)).Decode(&listed); err != nil {
		t.Fatal(err)
	}
	out := map[string][]byte{}
	for path, methods := range listed.Paths {
		// WebSocket routes, single jobs and single databases require a container, and the project is a site.
		// TestSystemReplicatedPostgresFailsOver searches the responses about a database.
		if op, ok := methods["get"]; !ok || op.Responses["101"] != nil || strings.Contains(path, "{job}") || strings.Contains(path, "/databases/{service}") {
			continue
		}
		path = strings.Replace(path, "/peers/{id}", "/peers/"+n.ID(), 1)
		path = strings.Replace(path, "/nodes/{id}/profile", "/nodes/"+n.ID()+"/profile?kind=heap", 1)
		path = strings.Replace(path, "/certificates/{name}", "/certificates/hello.kontiki.localhost", 1)
		path = parameter.ReplaceAllStringFunc(path, func(p string) string {
			value := parameters[strings.Trim(p, "{}")]
			if value == "" {
				t.Fatalf("%s: the test has no %s", path, p)
			}
			return value
		})
		if strings.HasSuffix(path, "/rollback") || strings.HasSuffix(path, "/volumes/move") {
			continue // the project has had one deployment, and has no volumes
		}
		endless := strings.HasSuffix(path, "/events")
		if endless {
			path += "?since=0"
		}
		if out[path], err = get(n, token, path, endless); err != nil {
			t.Errorf("GET %s: %v", path, err)
		}
		if packed, err := gzip.NewReader(bytes.NewReader(out[path])); err == nil { // a profile
			packed.Multistream(false) // the headers follow the body
			if out[path+" unpacked"], err = io.ReadAll(packed); err != nil {
				t.Errorf("GET %s: %v", path, err)
			}
		}
	}
	if len(out) < 15 {
		t.Errorf("the document lists %d paths only", len(out))
	}
	return out
}

// get returns a response's body followed by its headers. It reads an endless response for one second.
func get(n *started, token, path string, endless bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.api+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if endless {
		defer time.AfterFunc(time.Second, cancel).Stop()
	}
	body, err := io.ReadAll(resp.Body)
	if endless && errors.Is(err, context.Canceled) {
		err = nil
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusServiceUnavailable { // the planted objects must exist
		err = errors.Join(err, fmt.Errorf("%s: %s", resp.Status, body))
	}
	return append(body, fmt.Sprint("\n", resp.Header)...), err
}
