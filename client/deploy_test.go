package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// An interrupted multipart upload is resent in full to the next node, with the same idempotency key.
func TestFormIsResentCompletely(t *testing.T) {
	archive := bytes.Repeat([]byte("kontiki "), 1<<17) // 1 MiB
	var mu sync.Mutex
	var keys, types []string
	note := func(r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		keys, types = append(keys, r.Header.Get("Idempotency-Key")), append(types, r.Header.Get("Content-Type"))
	}
	half := start(t, func(_ http.ResponseWriter, r *http.Request) {
		note(r)
		_, _ = io.CopyN(io.Discard, r.Body, int64(len(archive)/2))
		panic(http.ErrAbortHandler)
	})
	var got api.Deploy
	good := start(t, func(w http.ResponseWriter, r *http.Request) {
		note(r)
		form, err := r.MultipartReader()
		if err != nil {
			http.Error(w, err.Error(), http.StatusTeapot)
			return
		}
		for _, name := range []string{"deployment", "archive"} {
			part, err := form.NextPart()
			if err != nil || part.FormName() != name {
				http.Error(w, "not the part "+name, http.StatusTeapot)
				return
			}
			if name == "deployment" {
				err = json.NewDecoder(part).Decode(&got)
			} else if b, readErr := io.ReadAll(part); readErr != nil || !bytes.Equal(b, archive) {
				err = errors.New("not the archive")
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusTeapot)
				return
			}
		}
		if _, err := form.NextPart(); err != io.EOF {
			http.Error(w, "something behind", http.StatusTeapot)
			return
		}
		_, _ = io.WriteString(w, `{"id":"d1"}`)
	})
	port := 80
	in := api.Deploy{Create: true, Label: "v1", Complete: true, Spec: api.Spec{Port: &port, Env: map[string]string{"A": "b"}}}
	var sent int64
	d, err := newClient(t, Config{}, half, good).DeployUpload(t.Context(), Upload{Project: "app", Archive: bytes.NewReader(archive), Deploy: in, OnSent: func(n int64) { sent = n }})
	if err != nil || d.ID != "d1" || !cmp.Equal(got, in) || sent <= int64(len(archive)) {
		t.Fatalf("%+v %v, got %+v, %d sent", d, err, got, sent)
	}
	if len(keys) != 2 || keys[0] == "" || keys[0] != keys[1] || types[0] != types[1] {
		t.Errorf("keys %q, types %q", keys, types)
	}
	if _, err := newClient(t, Config{}, dead(t)).DeployUpload(t.Context(), Upload{Project: "x", Archive: noSeek{strings.NewReader("x")}}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("without a size: %v", err)
	}
}

// Every method requests the right path, and a failed write is retried with the same idempotency key.
func TestPathsOfApps(t *testing.T) {
	var mu sync.Mutex
	var asked []string
	keys := map[string]bool{}
	tired := start(t, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		keys[r.Header.Get("Idempotency-Key")] = true
		refuse(w, errs.KeyMissing)
	})
	good := start(t, func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		asked = append(asked, strings.TrimSpace(r.Method+" "+r.URL.RequestURI()+" "+string(b)))
		if key := r.Header.Get("Idempotency-Key"); (r.Method == http.MethodGet) != (key == "") || !keys[key] {
			t.Errorf("%s %s under the key %q", r.Method, r.URL.Path, key)
		}
		_, _ = io.WriteString(w, "{}")
	})
	ctx := t.Context()
	for _, call := range []func(c *Client) error{
		func(c *Client) error {
			_, err := c.DeploySource(ctx, "a b", api.Deploy{Image: &fsm.Image{Reference: "x"}})
			return err
		},
		func(c *Client) error { _, err := c.Rollback(ctx, "app", "3"); return err },
		func(c *Client) error { _, err := c.Env(ctx, "app"); return err },
		func(c *Client) error {
			_, err := c.ChangeEnv(ctx, "app", api.EnvChange{Unset: []string{"A"}})
			return err
		},
		func(c *Client) error { _, err := c.Credentials(ctx, List{Limit: 2}); return err },
		func(c *Client) error { _, err := c.Credential(ctx, "hub"); return err },
		func(c *Client) error {
			_, err := c.SetCredential(ctx, "hub", api.CredentialSet{Kind: fsm.CredentialGit, Server: "s", Secret: "x"})
			return err
		},
		func(c *Client) error { return c.DeleteCredential(ctx, "hub") },
		func(c *Client) error { _, err := c.Hook(ctx, "app"); return err },
		func(c *Client) error {
			_, err := c.SetHook(ctx, "app", api.HookSet{Git: fsm.Git{URL: "u"}})
			return err
		},
		func(c *Client) error { return c.DeleteHook(ctx, "app") },
		func(c *Client) error { _, err := c.RotateSecrets(ctx); return err },
		func(c *Client) error { _, err := c.Garbage(ctx); return err },
		func(c *Client) error { _, err := c.CollectGarbage(ctx); return err },
		func(c *Client) error {
			_, err := c.ProjectLogs(ctx, "app", LogFilter{Deployment: "D", Since: "5m", NoBuild: true, Cursor: "c", Limit: 9})
			return err
		},
		func(c *Client) error { _, err := c.RollbackPlan(ctx, "app", "3"); return err },
		func(c *Client) error {
			_, err := c.Plan(ctx, "app", PlanRequest{Label: "not told", Replicas: 2, Source: fsm.SourceGit, Kind: fsm.ArtifactImage, Preview: true, Exclusive: true, Unread: true})
			return err
		},
	} {
		if err := call(newClient(t, Config{}, tired, good)); err != nil {
			t.Error(err)
		}
	}
	want := []string{
		`POST /api/projects/a%20b/deployments {"image":{"reference":"x"}}`,
		`POST /api/projects/app/rollback {"deployment":"3"}`,
		`GET /api/projects/app/env`,
		`PATCH /api/projects/app/env {"unset":["A"]}`,
		`GET /api/credentials?limit=2`,
		`GET /api/credentials/hub`,
		`PUT /api/credentials/hub {"kind":"git","server":"s","secret":"x"}`,
		`DELETE /api/credentials/hub`,
		`GET /api/projects/app/hook`,
		`PUT /api/projects/app/hook {"git":{"url":"u"}}`,
		`DELETE /api/projects/app/hook`,
		`POST /api/secrets/rotate`,
		`GET /api/gc`,
		`POST /api/gc`,
		`GET /api/projects/app/logs?build=false&cursor=c&deployment=D&limit=9&since=5m`,
		`GET /api/projects/app/rollback?deployment=3`,
		`GET /api/projects/app/plan?exclusive=true&kind=image&preview=true&replicas=2&source=git&unread=true`,
	}
	if diff := cmp.Diff(want, asked); diff != "" {
		t.Error(diff)
	}
}

func TestFollowingLogsGivesUp(t *testing.T) {
	c := newClient(t, Config{Patience: time.Millisecond}, start(t, func(http.ResponseWriter, *http.Request) {}))
	sink := LogSink{Line: func(api.LogLine) error { return nil }}
	if err := c.FollowProjectLogs(t.Context(), "p", LogFilter{}, sink); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("a node that has nothing to say: %v", err)
	}
	c = newClient(t, Config{Patience: time.Millisecond}, start(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "event: log\ndata: nonsense\n\n")
	}))
	if err := c.FollowProjectLogs(t.Context(), "p", LogFilter{}, sink); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("a node that talks nonsense: %v", err)
	}
	c = newClient(t, Config{}, start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, errs.NotFound) }))
	if err := c.FollowProjectLogs(t.Context(), "p", LogFilter{}, sink); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("no such project: %v", err)
	}
	stop := errors.New("enough")
	c = newClient(t, Config{}, start(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "event: silent\ndata: {\"n2\":\"why\"}\n\n")
	}))
	if err := c.FollowProjectLogs(t.Context(), "p", LogFilter{}, LogSink{Silent: func(map[string]string) error { return stop }}); !errors.Is(err, stop) {
		t.Errorf("its own error: %v", err)
	}
}

func TestStreamIsSentOnlyOnce(t *testing.T) {
	var archives []string
	node := start(t, func(w http.ResponseWriter, r *http.Request) {
		archives = append(archives, r.FormValue("archive"))
		if len(archives) > 1 {
			refuse(w, errs.NoLeader)
			return
		}
		_, _ = io.WriteString(w, `{"id":"D1"}`)
	})
	c := newClient(t, Config{}, node, node)
	if d, err := c.DeployStream(t.Context(), "shop", api.Deploy{}, strings.NewReader("first")); err != nil || d.ID != "D1" {
		t.Errorf("created %q: %v", d.ID, err)
	}
	_, err := c.DeployStream(t.Context(), "shop", api.Deploy{}, strings.NewReader("second"))
	if got := strings.Join(archives, " "); err == nil || got != "first second" {
		t.Errorf("the node received %q: %v", got, err)
	}
}

func TestAnInterruptedImportMayHaveStarted(t *testing.T) {
	node := start(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		refuse(w, errs.Timeout)
	})
	c := newClient(t, Config{Patience: time.Millisecond}, node, node)
	for _, archive := range []io.Reader{strings.NewReader("file"), io.MultiReader(strings.NewReader("stream"))} {
		if _, err := c.ImportVolume(t.Context(), "shop", "data", api.ImportVolume{}, archive); err == nil || !strings.Contains(errs.From(err).Hint, "may have started") {
			t.Errorf("%T: %v", archive, err)
		}
	}
}
