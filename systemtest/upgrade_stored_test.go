package systemtest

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
	c := startCluster(t, 1, options{binary: from.Binary(t), env: func(*node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }})
	n, f, mirrored := c.nodes[0], &filled{cluster: c}, &mirroredCluster{cluster: c, t: t}
	first := f.deploy(t, "shop", "one", api.Deploy{}, fsm.StatusActive)
	f.deploy(t, "shop", "two", api.Deploy{}, fsm.StatusActive)
	secrets := f.addUsers(t)
	mirrored.awaitMirror()
	n.stop(t)
	before := readMirror(t, db)

	n.binary = ""
	n.start(t)
	c.awaitReady(t, n)
	c.serves(t, host("shop"), "/", "two")
	c.wantLevel(t, fsm.Level(from.Level))
	if _, err := c.client(t).FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.wantLevel(t, fsm.LevelNewest)
	c.wantAccepted(t, secrets)
	f.rollback(t, "shop", first.ID)
	c.serves(t, host("shop"), "/", "one")

	mirrored.awaitMirror()
	if found, err := c.client(t).VerifyMirror(t.Context()); err != nil || found != (api.MirrorVerification{}) {
		t.Errorf("verifying the mirror finds %+v, %v", found, err)
	}
	n.stop(t)
	after := readMirror(t, db)
	if after.State.From != before.State.From || len(after.Rows["deployments"]) != 3 {
		t.Errorf("the mirror has %d deployments and history from entry %d, want 3 and %d", len(after.Rows["deployments"]), after.State.From, before.State.From)
	}
	replay(t, n, after.State.Applied).compare(after)
}

// addUsers creates a user with a session and a token limited to the project shop, which require level 6. It returns their secrets.
func (f *filled) addUsers(t *testing.T) []string {
	t.Helper()
	const password = "seven quiet herons at the weir"
	all := f.client(t)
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
func (c *cluster) wantAccepted(t *testing.T, secrets []string) {
	t.Helper()
	for i, secret := range secrets {
		limited := &cluster{nodes: c.nodes, token: secret}
		if projects, err := limited.client(t).Projects(t.Context(), client.List{}); err != nil || len(projects.Items) != 1 || projects.Items[0].Name != "shop" {
			t.Errorf("secret %d lists %+v, %v", i, projects.Items, err)
		}
	}
}

// wantLevel waits until every node reports the cluster's level.
func (c *cluster) wantLevel(t *testing.T, want fsm.Level) {
	t.Helper()
	for _, n := range c.nodes {
		one := c.client(t, n)
		await(t, fmt.Sprintf("node %s is at level %d", n.name, want), 10*time.Second, func() error {
			u, err := one.Upgrade(t.Context())
			if err == nil && u.Level != want {
				err = fmt.Errorf("it is at level %d", u.Level)
			}
			return err
		})
	}
}
