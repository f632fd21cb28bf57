//go:build faults

package deploy

import (
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/forge/forgetest"
	"kontiki/systemtest/harness"
)

// The leader is killed while a preview is built, before it sends the final commit status, and while the preview is removed.
func TestPreviewSurvivesLeaderKills(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const preview, building, reporting, removing = "pr7--shop", "agent.build.after", "preview.status.before", "agent.repair.before"
	r, statuses, o := harness.NewRepository(t), &forgetest.API{Provider: fsm.GitHub}, harness.SeparateHosts(t, 3)
	server, env := r.Forge(statuses)
	for _, h := range o.Hosts { // every host reaches the git server on its own loopback, for which the certificate is valid
		proxy := httptest.NewUnstartedServer(nil)
		_ = proxy.Listener.Close()
		if err := h.Do(func() (err error) { proxy.Listener, err = net.Listen("tcp", server); return err }); err != nil {
			t.Fatal(err)
		}
		proxy.StartTLS()
		t.Cleanup(proxy.Close)
		proxy.Config.Handler = &httputil.ReverseProxy{Transport: proxy.Client().Transport,
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "https", Host: server}) }}
	}
	o.Unprivileged = false // the nodes must be able to read the git server's certificate
	o.Settings = map[string]any{"sources": map[string]any{"private": true}}
	o.Env = func(n *harness.Node) []string {
		return append(n.FaultEnv(t, map[string]string{building: "hold", reporting: "kill", removing: "hold"}), env...)
	}
	c := harness.StartCluster(t, 3, o)
	c.CLI(t, c.Nodes[0], "projects", "create", "shop")
	if _, err := c.Client(t).SetCredential(t.Context(), "forge", api.CredentialSet{Kind: fsm.CredentialGit, Server: server, Username: "kontiki", Secret: forgetest.Token}); err != nil {
		t.Fatal(err)
	}
	created, err := c.Client(t).SetHook(t.Context(), "shop", api.HookSet{Git: fsm.Git{URL: "https://" + server + "/" + forgetest.Repository}, StatusCredential: "forge"})
	program, readErr := os.ReadFile(dockertest.App(t))
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	c.CLI(t, c.Nodes[0], "pr", "enable", "shop")
	r.Commit(map[string]string{"app": string(program)})
	r.Git("checkout", "-q", "-b", "search")

	pull := forgetest.PullRequest{Number: 7}
	// deliver sends an event to the leader, and waits until a node is held at the fault point.
	deliver := func(action, point string) (leader *harness.Node) {
		t.Helper()
		for _, n := range c.Nodes {
			n.Arm(t, point)
		}
		leader, pull.Action, pull.Second = c.Leader(t), action, pull.Second+1
		harness.Webhook{Client: c.HTTPClient(), URL: c.URL(leader) + created.Path, Secret: created.Secret}.PullRequest(t, r, pull)
		harness.Await(t, "a node reaches "+point, time.Minute, func() (err error) {
			for _, n := range c.Nodes {
				if _, err = os.Stat(n.FaultFile(point, "fired")); err == nil {
					t.Logf("%s is held at %s, and %s is the leader", n.Name, point, leader.Name)
					break
				}
			}
			return err
		})
		return leader
	}
	release := func(point string) {
		for _, n := range c.Nodes {
			n.Touch(t, point, "fired")
			n.Touch(t, point, "release")
		}
	}
	commit := func(version string) {
		pull.Before, pull.Commit = pull.Commit, r.Commit(map[string]string{"Dockerfile": "FROM scratch\nCOPY app /app\nENV VERSION=" + version + "\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"})
	}
	awaitStatus := func(state, description string) {
		t.Helper()
		harness.Await(t, "the commit status "+description, time.Minute, func() error {
			all := statuses.Statuses()
			if i := len(all) - 1; i < 0 || all[i].Commit != pull.Commit || all[i].State != state || all[i].Description != description {
				return fmt.Errorf("the statuses are %+v", all)
			}
			return nil
		})
	}
	restart := func(n *harness.Node) {
		t.Helper()
		n.Start(t)
		c.AwaitReady(t, n)
		c.AwaitMembers(t)
	}

	commit("one")
	leader := deliver("opened", building)
	leader.Kill(t)
	release(building)
	awaitStatus("success", "Deployed #1")
	(&harness.Cluster{Nodes: c.Others(leader)}).AwaitServing(t, harness.Host(preview), "/", "one")
	restart(leader)

	commit("two")
	leader = deliver("synchronize", building)
	awaitStatus("pending", "Deploying #2")
	leader.Arm(t, reporting)
	release(building)
	leader.AwaitEnd(t, time.Minute)
	awaitStatus("success", "Deployed #2")
	restart(leader)
	c.AwaitServing(t, harness.Host(preview), "/", "two")

	leader = deliver("closed", removing)
	leader.Kill(t)
	release(removing)
	for _, n := range c.Others(leader) {
		c.AwaitRemoved(t, preview, o.Engines[slices.Index(c.Nodes, n)])
	}
	restart(leader)
	c.AwaitRemoved(t, preview, o.Engines...)
	for _, n := range c.Nodes {
		if body, err := harness.Get(n, harness.Host(preview), "/"); err == nil {
			t.Errorf("%s still serves the preview: %q", n.Name, body)
		}
	}
	awaitStatus("success", "Deployed #2")
	c.AwaitEqual(t)
}
