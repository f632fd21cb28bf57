package upgrade

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// This version opens a data directory and a mirror that a release wrote, raises the level, and continues the mirror
// without rebuilding it.
func TestSystemStoredDataOfReleasesOpens(t *testing.T) {
	t.Parallel()
	for _, from := range released.All[1:] { // 0.1.0 has no users
		t.Run(from.Name, func(t *testing.T) { checkStoredData(t, from) })
	}
}

func checkStoredData(t *testing.T, from released.Version) {
	db := postgrestest.Start(t, postgrestest.Options{}).Database(t)
	c := harness.StartCluster(t, 1, harness.Options{Binary: from.Binary(t), Env: func(*harness.Node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }})
	n, f, mirrored := c.Nodes[0], &filled{Cluster: c}, &harness.MirroredCluster{Cluster: c, T: t}
	first := f.deploy(t, "shop", "one", api.Deploy{}, fsm.StatusActive)
	f.deploy(t, "shop", "two", api.Deploy{}, fsm.StatusActive)
	secrets := f.addUsers(t)
	mirrored.AwaitMirror()
	n.Stop(t)
	before := harness.ReadMirror(t, db)

	n.Binary = ""
	n.Start(t)
	c.AwaitReady(t, n)
	c.AwaitServing(t, harness.Host("shop"), "/", "two")
	wantLevel(t, c, fsm.Level(from.Level))
	if _, err := c.Client(t).FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantLevel(t, c, fsm.LevelNewest)
	wantAccepted(t, c, secrets)
	f.rollback(t, "shop", first.ID)
	c.AwaitServing(t, harness.Host("shop"), "/", "one")

	mirrored.AwaitMirror()
	if found, err := c.Client(t).VerifyMirror(t.Context()); err != nil || found != (api.MirrorVerification{}) {
		t.Errorf("verifying the mirror finds %+v, %v", found, err)
	}
	n.Stop(t)
	after := harness.ReadMirror(t, db)
	if after.State.From != before.State.From || len(after.Rows["deployments"]) != 3 {
		t.Errorf("the mirror has %d deployments and history from entry %d, want 3 and %d", len(after.Rows["deployments"]), after.State.From, before.State.From)
	}
	harness.ReplayMirror(t, n, after.State.Applied).Compare(after)
}

// addUsers creates a user with a session and a token limited to the project shop, which require level 6. It returns their secrets.
func (f *filled) addUsers(t *testing.T) []string {
	t.Helper()
	const password = "seven quiet herons at the weir"
	all := f.Client(t)
	invited, err := all.AddUser(t.Context(), api.UserAdd{Name: "vera", Grants: []fsm.Grant{{Role: fsm.Deployer, Projects: []string{"shop"}}}})
	if err != nil {
		t.Fatal(err)
	}
	_, fragment, _ := strings.Cut(invited.Link, "#")
	link, err := url.ParseQuery(fragment)
	if err != nil {
		t.Fatal(err)
	}
	if err := all.SetPassword(t.Context(), api.PasswordSet{Name: "vera", Password: password, Key: link.Get("key")}); err != nil {
		t.Fatal(err)
	}
	session, err := all.SignIn(t.Context(), api.SignIn{Name: "vera", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	token, err := all.CreateToken(t.Context(), api.TokenCreate{Name: "shop-viewer", Role: "viewer", Projects: []string{"shop"}})
	if err != nil {
		t.Fatal(err)
	}
	return []string{session.Secret, token.Secret}
}

// wantAccepted checks that each secret from addUsers still lists the project shop, and no other.
func wantAccepted(t *testing.T, c *harness.Cluster, secrets []string) {
	t.Helper()
	for i, secret := range secrets {
		limited := &harness.Cluster{Nodes: c.Nodes, Token: secret}
		if projects, err := limited.Client(t).Projects(t.Context(), client.List{}); err != nil || len(projects.Items) != 1 || projects.Items[0].Name != "shop" {
			t.Errorf("secret %d lists %+v, %v", i, projects.Items, err)
		}
	}
}

// wantLevel waits until every node reports the cluster's level.
func wantLevel(t *testing.T, c *harness.Cluster, want fsm.Level) {
	t.Helper()
	for _, n := range c.Nodes {
		one := c.Client(t, n)
		harness.Await(t, fmt.Sprintf("node %s is at level %d", n.Name, want), 10*time.Second, func() error {
			u, err := one.Upgrade(t.Context())
			if err == nil && u.Level != want {
				err = fmt.Errorf("it is at level %d", u.Level)
			}
			return err
		})
	}
}
