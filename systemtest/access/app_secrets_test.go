package access

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	raftlog "kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
	"kontiki/systemtest/harness"
	"kontiki/testdata/canary"
)

// Secrets appear only in containers: not on disk, in snapshots, logs, responses, errors, the mirror database or process
// arguments. This also holds after a key rotation, and when a container prints a secret before crashing.
func TestSystemSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	server := postgrestest.Start(t, postgrestest.Options{Settings: []string{"log_statement=all"}})
	db := server.Database(t)
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"max_attempts": 1},
		Env: func(*harness.Node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }})
	all := c.Client(t)
	ofProject, ofDeployment, ofCredential := canary.New("project"), canary.New("deployment"), canary.New("credential")
	planted := []string{ofProject, ofDeployment, ofCredential}
	arguments := watchArguments(t, planted)
	if _, err := all.CreateProject(t.Context(), api.ProjectCreate{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	if _, err := all.ChangeEnv(t.Context(), "shop", api.EnvChange{Set: map[string]string{"OF_PROJECT": ofProject}}); err != nil {
		t.Fatal(err)
	}
	if _, err := all.SetCredential(t.Context(), "registry", api.CredentialSet{Kind: fsm.CredentialRegistry, Server: "registry.invalid",
		Username: "u", Secret: ofCredential}); err != nil {
		t.Fatal(err)
	}
	name := harness.AppImage(t, "one")
	spec := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck(), Env: map[string]string{"OF_DEPLOYMENT": ofDeployment, "VERSION": "v1"}}
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/env?name=OF_PROJECT", ofProject)
	c.AwaitServing(t, harness.Host("shop"), "/env?name=OF_DEPLOYMENT", ofDeployment)

	if _, err := harness.Get(c.Nodes[0], harness.Host("shop"), "/say?line="+ofDeployment); err != nil {
		t.Fatal(err)
	}
	spec.Command = []string{"leak", "3", "OF_DEPLOYMENT"}
	failed := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec), fsm.StatusFailed)
	if f := failed.Failure; f == nil || !slices.ContainsFunc(f.LogTail, func(line string) bool { return strings.Contains(line, "it is ***") }) {
		t.Errorf("the failure does not show the container's last words, masked: %+v", f)
	}
	if _, err := all.RotateSecrets(t.Context()); err != nil {
		t.Fatal(err)
	}
	again, err := all.Rollback(t.Context(), "shop", d.ID)
	if errs.CodeOf(err) != errs.Conflict { // it is still active
		t.Fatalf("%+v, %v", again, err)
	}
	harness.Await(t, "the line is in the logs, masked", 20*time.Second, func() error {
		logs, err := all.ProjectLogs(t.Context(), "shop", client.LogFilter{})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(logs.Lines, func(l api.LogLine) bool { return l.Stream == api.StreamStdout && strings.Contains(l.Line, "***") }) {
			return fmt.Errorf("%d lines", len(logs.Lines))
		}
		return nil
	})
	c.AwaitEqual(t)
	for _, path := range []string{"/api/projects", "/api/projects/shop", "/api/projects/shop/env", "/api/credentials", "/api/deployments/" + d.ID,
		"/api/deployments", "/api/repairs", "/api/audit", "/api/projects/shop/logs?build=true", "/api/deployments/" + d.ID + "/logs",
		"/api/deployments/" + failed.ID, "/api/deployments/" + failed.ID + "/logs", "/api/monitoring/health", "/api/monitoring/stats"} {
		for _, n := range c.Nodes {
			a, err := c.RequestOnce(n, http.MethodGet, path, "", "")
			if err != nil || a.Status != http.StatusOK {
				t.Errorf("GET %s: %d, %v", path, a.Status, err)
			}
			for _, found := range canary.In("GET "+path, a.Body, planted...) {
				t.Error(found)
			}
		}
	}
	c.AwaitEqual(t)
	now, err := all.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	mirrored := mirroredText(t, c, db, now.Commit)
	for _, want := range []string{d.ID, failed.ID, "it is ***", "OF_DEPLOYMENT"} { // confirms that the rows that could contain secrets were mirrored
		if !strings.Contains(string(mirrored), want) {
			t.Errorf("the mirror does not have %s", want)
		}
	}
	for _, found := range canary.In("the mirror", mirrored, planted...) {
		t.Error(found)
	}
	for _, n := range c.Nodes {
		n.Stop(t)
		for _, found := range canary.In("a snapshot of node "+n.Name, raftSnapshot(t, n, now.Commit, failed.ID), planted...) {
			t.Error(found)
		}
		found, err := canary.InFiles(n.Dir, planted...)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range found {
			t.Error(f)
		}
	}
	server.Stop()
	found, err := canary.InFiles(server.Data(), planted...)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range found {
		t.Error(f)
	}
	arguments.check(t)
}

// mirroredText waits until the mirror reaches the log index, and returns all rows of its tables and views as text.
func mirroredText(t *testing.T, c *harness.Cluster, db *postgrestest.Database, index uint64) []byte {
	t.Helper()
	all := c.Client(t)
	harness.Await(t, "the mirror has all that is committed", 30*time.Second, func() error {
		m, err := all.Mirror(t.Context())
		if err == nil && m.Applied < index {
			err = fmt.Errorf("it is %s at entry %d of %d: %+v", m.State, m.Applied, index, m.LastError)
		}
		return err
	})
	var out bytes.Buffer
	tables := strings.Fields(db.Exec(t, "SELECT format('%I.%I', table_schema, table_name) FROM information_schema.tables WHERE table_schema NOT IN ('pg_catalog', 'information_schema')"))
	if len(tables) < 8 {
		t.Fatalf("the mirror has the tables %q", tables)
	}
	for _, table := range tables {
		fmt.Fprintf(&out, "%s\n%s\n", table, db.Exec(t, "SELECT x::text FROM "+table+" x"))
	}
	return out.Bytes()
}

// raftSnapshot returns the snapshot that the stopped node would write at the log index. It must contain the deployment.
func raftSnapshot(t *testing.T, n *harness.Node, index uint64, deployment string) []byte {
	t.Helper()
	f := fsm.New()
	if err := raftlog.Replay(n.Data("raft"), index, f, nil); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if _, err := f.Snapshot().WriteTo(&out); err != nil || !bytes.Contains(out.Bytes(), []byte(deployment)) {
		t.Fatalf("a snapshot of %d bytes has no deployment %s: %v", out.Len(), deployment, err)
	}
	return out.Bytes()
}

// argumentsWatcher continuously searches the arguments of all local processes for the given values.
type argumentsWatcher struct {
	values []string
	quit   chan struct{}
	wg     sync.WaitGroup
	mu     sync.Mutex
	looks  int
	found  map[string]bool
}

func watchArguments(t *testing.T, values []string) *argumentsWatcher {
	w := &argumentsWatcher{values: values, quit: make(chan struct{}), found: map[string]bool{}}
	w.wg.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-w.quit:
				return
			case <-tick.C:
				w.look()
			}
		}
	})
	t.Cleanup(func() { close(w.quit); w.wg.Wait() })
	return w
}

func (w *argumentsWatcher) look() {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	w.mu.Lock()
	defer w.mu.Unlock()
	w.looks++
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			continue // the process has exited
		}
		for _, found := range canary.In(f, b, w.values...) {
			w.found[found] = true
		}
	}
}

func (w *argumentsWatcher) check(t *testing.T) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.looks < 10 {
		t.Errorf("the processes were looked at %d times only", w.looks)
	}
	if len(w.found) > 0 {
		b, err := json.Marshal(w.found)
		t.Errorf("in the arguments of processes: %s, %v", b, err)
	}
}
