//go:build faults

package compose

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The project's variables name a database outside the cluster. A preview's migrations do not reach it unless the compose
// file allows that.
func TestPreviewDoesNotMigrateTheProductionDatabase(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c, r := harness.ShopRepository(t)
	var database net.Listener
	outside := dockertest.NewHost(t)
	err := outside.Do(func() (err error) {
		database, err = net.Listen("tcp", net.JoinHostPort(outside.Addr.String(), "0"))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer database.Close()
	var migrations atomic.Int32
	go func() {
		for {
			conn, err := database.Accept()
			if err != nil {
				return
			}
			migrations.Add(1)
			_, _ = io.WriteString(conn, strings.Repeat("Z\x00\x00\x00\x04", 2)) // ReadyForQuery; the client reports any error
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	r.Commit(map[string]string{"compose.yaml": `
x-app: &app {build: app, environment: [DATABASE_ADDR], x-kontiki: {preview_tasks: "${TASKS:-isolated}"}}
services:
  web: {<<: *app, command: [web, EUR], expose: [8080], pre_start: [{command: [ping]}]}
  migrate: {<<: *app, command: [ping]}`})
	c.CLI(t, c.Nodes[0], "projects", "create", "shop")
	c.CLI(t, c.Nodes[0], "env", "set", "shop", "DATABASE_ADDR="+database.Addr().String())
	deploy := func(preview bool, tasks string, status fsm.Status, want int32) fsm.Deployment {
		t.Helper()
		d := c.AwaitStatus(t, c.DeploySource(t, "shop", api.Deploy{Preview: preview, Git: &fsm.Git{URL: r.Dir}, Spec: api.Spec{Env: map[string]string{"TASKS": tasks}}}), status)
		if got := migrations.Swap(0); got != want {
			t.Errorf("preview %t, preview_tasks %q: the database was migrated %d times, want %d", preview, tasks, got, want)
		}
		return d
	}
	deploy(false, "", fsm.StatusActive, 2)
	if f := deploy(true, "", fsm.StatusFailed, 0).Failure; !strings.Contains(f.Hint, "preview_tasks") {
		t.Errorf("failure: %+v", f)
	}
	deploy(true, "skip", fsm.StatusPreview, 0)
	deploy(true, "unrestricted", fsm.StatusPreview, 2)
}
