package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// filled is a cluster with every kind of object, and the API's responses for them.
type filled struct {
	*harness.Cluster
	paths  []string // API paths of the objects
	before map[string]any
	sites  map[string]string // home page content by host
}

// fill creates every kind of object using the released version.
func fill(t *testing.T, c *harness.Cluster) *filled {
	t.Helper()
	f := &filled{Cluster: c, sites: map[string]string{}}
	all := c.Client(t)
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(all.CreateProject(ctx, api.ProjectCreate{Name: "shop", Domains: []string{"shop.example.org"}, Metadata: map[string]string{"team": "one", "tier": "2"}}))
	must(all.ChangeEnv(ctx, "shop", api.EnvChange{Set: map[string]string{"GREETING": "ahoy", "GONE": "x"}}))
	must(all.ChangeEnv(ctx, "shop", api.EnvChange{Unset: []string{"GONE"}}))
	must(all.SetCredential(ctx, "git", api.CredentialSet{Kind: fsm.CredentialGit, Server: "git.example.org", Username: "robot", Secret: "letmein"}))
	must(all.RotateSecrets(ctx))
	must(all.CreateToken(ctx, api.TokenCreate{Name: "ci"}))
	ended, err := all.CreateToken(ctx, api.TokenCreate{Name: "ended"})
	must(ended, err)
	must(nil, all.RevokeToken(ctx, ended.Token.ID))
	must(all.CreateProject(ctx, api.ProjectCreate{Name: "short-lived"}))
	must(nil, all.DeleteProject(ctx, "short-lived"))

	first := f.deploy(t, "shop", "shop one", api.Deploy{}, fsm.StatusActive)
	f.deploy(t, "shop", "shop two", api.Deploy{}, fsm.StatusActive)
	f.rollback(t, "shop", first.ID)
	preview := f.deploy(t, "shop", "shop three", api.Deploy{Preview: true}, fsm.StatusPreview)
	failed := f.deploy(t, "shop", "shop ill", api.Deploy{Spec: harness.Change{Unhealthy: true}.Site()}, fsm.StatusFailed)
	f.sites[harness.Host("shop")], f.sites["shop.example.org"] = "shop one", "shop one"
	f.sites[fmt.Sprintf("d%d--%s", preview.Number, harness.Host("shop"))] = "shop three"
	pushed := f.push(t)
	if c.Nodes[0].Engine != nil {
		spec := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": "app one"}, StopGrace: new(fsm.Millis(5000))}
		f.AwaitStatus(t, f.DeployImage(t, "app", harness.AppImage(t, "one"), spec), fsm.StatusActive)
		f.sites[harness.Host("app")] = "app one"
	}
	must(all.Drain(ctx, c.Nodes[2].Name))
	f.paths = []string{"/api/projects", "/api/projects/shop", "/api/projects/shop/env", "/api/projects/web/hook", "/api/projects/shop/deployments",
		"/api/deployments/" + first.ID, "/api/deployments/" + preview.ID, "/api/deployments/" + failed.ID, "/api/deployments/" + pushed,
		"/api/deployments/" + failed.ID + "/logs", "/api/tokens", "/api/credentials", "/api/credentials/git", "/api/cluster/settings", "/api/cluster/peers",
		"/api/projects/shop/plan", "/api/projects/shop/rollback", "/api/monitoring/deployments/stuck"}
	harness.Await(t, "the node is drained", 20*time.Second, func() error {
		peers, err := all.Peers(ctx)
		if err == nil && peers.Items[2].Drain != fsm.NodeDrained {
			err = fmt.Errorf("it is %q", peers.Items[2].Drain)
		}
		return err
	})
	harness.Await(t, "the objects are read while every node responds and every replica is healthy", time.Minute, func() (err error) {
		f.before, err = f.look(c.Nodes[0])
		if peers := fmt.Sprint(f.before["/api/cluster/peers"]); err == nil && strings.Contains(peers, "reachable:false") {
			err = errors.New(peers)
		}
		if all := fmt.Sprint(f.before); err == nil && (strings.Contains(all, "well:degraded") || strings.Contains(all, "well:starting")) {
			err = fmt.Errorf("a replica is not healthy yet: %s", all)
		}
		return err
	})
	return f
}

// deploy uploads a site and waits until the deployment has the status.
func (f *filled) deploy(t *testing.T, project, version string, in api.Deploy, status fsm.Status, through ...*harness.Node) fsm.Deployment {
	t.Helper()
	in.Create, in.Label = true, version
	d, err := f.Client(t, through...).DeployUpload(t.Context(), client.Upload{Project: project, Archive: bytes.NewReader(harness.Site(t, version)), Deploy: in})
	if err != nil {
		t.Fatalf("deploy %s: %v", project, err)
	}
	return f.AwaitStatus(t, d, status)
}

func (f *filled) rollback(t *testing.T, project, to string, through ...*harness.Node) fsm.Deployment {
	t.Helper()
	d, err := f.Client(t, through...).Rollback(t.Context(), project, to)
	if err != nil {
		t.Fatalf("roll %s back: %v", project, err)
	}
	return f.AwaitStatus(t, d, fsm.StatusActive)
}

// push creates a project with a webhook, and returns the deployment triggered by a push.
func (f *filled) push(t *testing.T) string {
	t.Helper()
	r := harness.NewRepository(t)
	r.Commit(map[string]string{"index.html": "web one"})
	f.AwaitStatus(t, f.DeploySource(t, "web", api.Deploy{Create: true, Git: &fsm.Git{URL: r.Dir, Ref: "main"}}), fsm.StatusActive)
	hook, err := f.Client(t).SetHook(t.Context(), "web", api.HookSet{Git: fsm.Git{URL: r.Dir}, Branches: []string{"main"}})
	if err != nil {
		t.Fatal(err)
	}
	commit := r.Commit(map[string]string{"index.html": "web two"})
	status, answer := harness.DeliverWebhook(t, f.Nodes[0], "web", hook.Secret, fmt.Sprintf(`{"ref":"refs/heads/main","after":%q,"repository":{"default_branch":"main"}}`, commit))
	if status != http.StatusAccepted {
		t.Fatalf("a push is answered %d %+v", status, answer)
	}
	d, err := f.Client(t).Deployment(t.Context(), answer.Deployment)
	if err != nil {
		t.Fatal(err)
	}
	f.AwaitStatus(t, d, fsm.StatusActive)
	f.sites[harness.Host("web")] = "web two"
	return d.ID
}

// look returns a node's responses for all objects, by path.
func (f *filled) look(n *harness.Node) (map[string]any, error) {
	said := map[string]any{}
	for _, path := range f.paths {
		a, err := f.RequestOnce(n, http.MethodGet, path, "", "")
		if err != nil || a.Status != http.StatusOK {
			return nil, fmt.Errorf("GET %s of node %s: %d %s, %w", path, n.Name, a.Status, a.Body, err)
		}
		var value any
		if err := json.Unmarshal(a.Body, &value); err != nil {
			return nil, fmt.Errorf("GET %s of node %s: %w", path, n.Name, err)
		}
		said[path] = value
	}
	return said, nil
}

// unchanged returns an error that lists everything missing or changed in the nodes' API responses and sites.
func (f *filled) unchanged() error {
	var all []error
	for _, n := range f.Nodes {
		now, err := f.look(n)
		if err != nil {
			return err
		}
		for _, difference := range lacks(f.before, now, "") {
			all = append(all, fmt.Errorf("node %s: %s", n.Name, difference))
		}
		for host, want := range f.sites {
			if got, err := harness.Get(n, host, "/"); err != nil || got != want {
				all = append(all, fmt.Errorf("node %s answers %q for %s, should be %q (%w)", n.Name, got, host, want, err))
			}
		}
	}
	return errors.Join(all...)
}

// passing lists the fields that change over time or with an upgrade.
var passing = []string{"version", "role", "match_index", "lag", "log_write", "disk", "containers", "serves", "state_at", "reason", "since", "modify_index", "last_used_at"}

// lacks lists the parts of a JSON value that a later value lacks. It ignores new fields and new elements with a name or
// ID.
func lacks(before, now any, at string) []string {
	var out []string
	switch was := before.(type) {
	case map[string]any:
		is, _ := now.(map[string]any)
		forgetServerRestarts(was)
		for name, value := range was {
			if _, there := is[name]; !there {
				out = append(out, fmt.Sprintf("%s.%s is gone; it was %v", at, name, value))
			} else if !slices.Contains(passing, name) {
				out = append(out, lacks(value, is[name], at+"."+name)...)
			}
		}
		return out
	case []any:
		is, _ := now.([]any)
		for i, value := range was {
			name := nameOf(value)
			found := slices.IndexFunc(is, func(v any) bool { return name != nil && nameOf(v) == name })
			if name == nil && i < len(is) {
				found = i
			}
			if found < 0 {
				out = append(out, fmt.Sprintf("%s[%d] is gone; it was %v", at, i, value))
				continue
			}
			out = append(out, lacks(value, is[found], fmt.Sprintf("%s[%v]", at, name))...)
		}
		return out
	}
	if !reflect.DeepEqual(before, now) {
		out = append(out, fmt.Sprintf("%s is %v, was %v", at, now, before))
	}
	return out
}

// forgetServerRestarts removes the restart counts and addresses from a deployment of a site, because a node replaces its site servers
// when its binary changes. An application's containers must keep both.
func forgetServerRestarts(deployment map[string]any) {
	if artifact, _ := deployment["artifact"].(map[string]any); artifact["kind"] != string(fsm.ArtifactStatic) {
		return
	}
	instances, _ := deployment["instances"].([]any)
	for _, instance := range instances {
		delete(instance.(map[string]any), "restarts")
		delete(instance.(map[string]any), "endpoint")
	}
}

// nameOf returns the ID or name of a list element, or nil if it has neither.
func nameOf(v any) any {
	object, _ := v.(map[string]any)
	for _, key := range []string{"id", "name"} {
		if name, ok := object[key].(string); ok {
			return name
		}
	}
	return nil
}
