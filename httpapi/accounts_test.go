package httpapi_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/base/testtier"
)

const herPassword = "four words in a row"

// withPeople starts a cluster of n nodes where users can sign in.
func withPeople(t *testing.T, n int) (*group, *client.Client) {
	t.Helper()
	g := newGroup(t, n, func(d *httpapi.Deps) {
		d.Fingerprint = func(b []byte) []byte { return hashOf(string(b)) }
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6})
	return g, g.client(t, adminSecret, 0)
}

// keyOf returns the key in a one-time link.
func keyOf(t *testing.T, in api.Invited) string {
	t.Helper()
	u, err := url.Parse(in.Link)
	if err != nil || u.Path != "/invite" {
		t.Fatalf("the link is %s", in.Link)
	}
	values, err := url.ParseQuery(u.Fragment)
	if err != nil || values.Get("name") != in.User.Name || values.Get("key") == "" {
		t.Fatalf("the link is %s", in.Link)
	}
	return values.Get("key")
}

// add adds a user and sets the user's password.
func add(t *testing.T, c *client.Client, name string, grants ...fsm.Grant) {
	t.Helper()
	invited, err := c.AddUser(t.Context(), api.UserAdd{Name: name, Grants: grants})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SetPassword(t.Context(), api.PasswordSet{Name: name, Key: keyOf(t, invited), Password: herPassword}); err != nil {
		t.Fatal(err)
	}
}

// enter signs in at a node and returns a client with the session.
func (g *group) enter(t *testing.T, name string, node int) (*client.Client, api.SignedIn) {
	t.Helper()
	in, err := g.client(t, "", node).SignIn(t.Context(), api.SignIn{Name: name, Password: herPassword})
	if err != nil {
		t.Fatal(err)
	}
	return g.client(t, in.Secret, node), in
}

func refusedWith(t *testing.T, what string, err error, code errs.Code) {
	t.Helper()
	if errs.CodeOf(err) != code {
		t.Errorf("%s: %v, want %s", what, err, code)
	}
}

func TestALinkWorksOnce(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 2)
	viewer := fsm.Grant{Role: fsm.Viewer}
	invited, err := admin.AddUser(t.Context(), api.UserAdd{Name: "вера", Grants: []fsm.Grant{viewer}})
	if err != nil {
		t.Fatal(err)
	}
	set := api.PasswordSet{Name: "вера", Key: keyOf(t, invited), Password: "short"}
	other := g.client(t, "", 1)
	refusedWith(t, "a short password", other.SetPassword(t.Context(), set), errs.Invalid)
	set.Password = herPassword
	refusedWith(t, "another name", other.SetPassword(t.Context(), api.PasswordSet{Name: "otto", Key: set.Key, Password: herPassword}), errs.Unauthorized)
	if err := other.SetPassword(t.Context(), set); err != nil {
		t.Fatal(err)
	}
	refusedWith(t, "the same link again", other.SetPassword(t.Context(), set), errs.Unauthorized)
	first, err := admin.InviteUser(t.Context(), "вера")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.InviteUser(t.Context(), "вера"); err != nil {
		t.Fatal(err)
	}
	set.Key = keyOf(t, first)
	refusedWith(t, "a link with one after it", other.SetPassword(t.Context(), set), errs.Unauthorized)
	for _, r := range g.replicas {
		if strings.Contains(r.logs.String(), set.Key) {
			t.Error("the key is in the log")
		}
	}
}

func TestSessionIsValidAndRevokedOnAllNodes(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 3)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Operator})
	here, in := g.enter(t, "ann", 1)
	there := g.client(t, in.Secret, 2)
	me, err := there.Me(t.Context())
	if err != nil || me.Name != "ann" || !me.User || me.Role != fsm.Operator {
		t.Fatalf("through another node she is %+v, %v", me, err)
	}
	again, second := g.enter(t, "ann", 0)
	if second.Secret == in.Secret {
		t.Error("two sessions have one secret")
	}
	list, err := again.Sessions(t.Context(), client.List{})
	if err != nil || len(list.Items) != 2 || list.Items[0].This == list.Items[1].This || list.Items[0].Address != "127.0.0.1" {
		t.Errorf("her sessions are %+v, %v", list, err)
	}
	if err := here.EndSessions(t.Context(), api.ThisSession); err != nil {
		t.Fatal(err)
	}
	_, err = there.Me(t.Context())
	refusedWith(t, "the session that ended, through another node", err, errs.Unauthorized)
	if _, err := again.Me(t.Context()); err != nil {
		t.Errorf("the other session has ended too: %v", err)
	}
	g.enter(t, "ann", 2)
	if err := again.EndSessions(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	for s := range g.replicas[2].State().Tokens() {
		if s.Session {
			t.Errorf("there still is the session %+v", s)
		}
	}
	refusedWith(t, "ending sessions with an API token", admin.EndSessions(t.Context(), ""), errs.Conflict)
}

func TestANewPasswordEndsAllSessions(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 1)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	session, _ := g.enter(t, "ann", 0)
	set := api.PasswordSet{Name: "ann", Old: "not her password", Password: "another four words"}
	refusedWith(t, "with a wrong old password", session.SetPassword(t.Context(), set), errs.Unauthorized)
	refusedWith(t, "without the old password", session.SetPassword(t.Context(), api.PasswordSet{Name: "ann", Password: "another four words"}), errs.Invalid)
	set.Old = herPassword
	if err := session.SetPassword(t.Context(), set); err != nil {
		t.Fatal(err)
	}
	_, err := session.Me(t.Context())
	refusedWith(t, "a session from before", err, errs.Unauthorized)
	_, err = session.SignIn(t.Context(), api.SignIn{Name: "ann", Password: herPassword})
	refusedWith(t, "the old password", err, errs.Unauthorized)
}

// A client cannot choose its session secret. The node generates it at sign-in.
func TestCallersCannotChooseASecret(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 1)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	const planted = "kt_PLANTED"
	for range 2 {
		res := g.ask(t, "POST", "/api/sessions", `{"name":"ann","password":"`+herPassword+`"}`, "Authorization", "Bearer "+planted, "Cookie", "kontiki-token="+planted, "Idempotency-Key", "same")
		if body := read(t, res); res.StatusCode != http.StatusCreated || strings.Contains(body, planted) {
			t.Errorf("status %d with %s", res.StatusCode, body)
		}
	}
	_, err := g.client(t, planted, 0).Me(t.Context())
	refusedWith(t, "the planted secret", err, errs.Unauthorized)
	hashes := map[string]bool{}
	for s := range g.replicas[0].State().Tokens() {
		hashes[string(s.Hash)] = true
	}
	if len(hashes) != 3 {
		t.Errorf("two sign-ins with the same request give %d sessions", len(hashes)-1)
	}
}

func TestSignInsOfOtherPagesAreRefused(t *testing.T) {
	g, admin := withPeople(t, 1)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	for _, path := range []string{"/api/sessions", "/api/password"} {
		for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://www.example.org"}} {
			res := g.ask(t, "POST", path, `{"name":"ann","password":"`+herPassword+`"}`, header...)
			if e := refusal(t, res); e.Code != errs.Forbidden {
				t.Errorf("%s with %v: %+v", path, header, e)
			}
		}
	}
}

func TestGuessingIsThrottledWithoutLockout(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 1)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	before, hers := g.enter(t, "ann", 0)
	if err := before.EndSessions(t.Context(), ""); err != nil { // otherwise the address would be known for this user
		t.Fatal(err)
	}
	stranger := g.client(t, "", 0)
	codes := map[errs.Code]int{}
	for range 12 {
		_, err := stranger.SignIn(t.Context(), api.SignIn{Name: "ann", Password: "a wrong password"})
		codes[errs.CodeOf(err)]++
	}
	if codes[errs.Unauthorized] < 5 || codes[errs.TooMany] < 4 {
		t.Fatalf("12 wrong passwords are answered with %v", codes)
	}
	var err error
	for range 4 { // the delay may expire in between; four failures alone would not start one
		if _, err = stranger.SignIn(t.Context(), api.SignIn{Name: "nobody", Password: "a wrong password"}); errs.CodeOf(err) != errs.Unauthorized {
			break
		}
	}
	refusedWith(t, "another name from the same address", err, errs.TooMany)
	if _, err := admin.Me(t.Context()); err != nil {
		t.Errorf("a good token from the same address: %v", err)
	}
	if _, err := stranger.SignIn(t.Context(), api.SignIn{Name: "ann", Password: herPassword, Browser: hers.Browser}); err != nil {
		t.Errorf("her own browser: %v", err)
	}
}

func TestUnknownUserLooksLikeAWrongPassword(t *testing.T) {
	testtier.Slow(t)
	_, admin := withPeople(t, 1)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	if _, err := admin.AddUser(t.Context(), api.UserAdd{Name: "invited", Grants: []fsm.Grant{{Role: fsm.Viewer}}}); err != nil {
		t.Fatal(err)
	}
	var said []string
	for _, name := range []string{"ann", "invited", "nobody"} {
		_, err := admin.SignIn(t.Context(), api.SignIn{Name: name, Password: "a wrong password"})
		said = append(said, errs.From(err).Message+errs.From(err).Hint)
	}
	if len(slices.Compact(said)) != 1 {
		t.Errorf("the answers differ: %q", said)
	}
}

// direct calls a node's API handler without a connection.
func (g *group) direct(t *testing.T, url, from, body string) (status int, answer string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	r.RemoteAddr = from
	r.Header.Set("Authorization", "Bearer "+adminSecret)
	r.Header.Set("Content-Type", api.ContentTypeJSON)
	w := httptest.NewRecorder()
	g.replicas[0].http.Config.Handler.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestTheAuditHasSignInsAndFewFailures(t *testing.T) {
	testtier.Slow(t)
	g, admin := withPeople(t, 1)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	g.enter(t, "ann", 0)
	for i := range 10 {
		for _, name := range []string{"ann", "her-password-by-mistake"} {
			from := fmt.Sprintf("198.51.100.%d:1", i)
			if status, body := g.direct(t, "https://kontiki.example.org/api/sessions", from, `{"name":"`+name+`","password":"wrong"}`); status != http.StatusUnauthorized {
				t.Fatalf("status %d with %s", status, body)
			}
		}
	}
	var found []string
	for _, a := range g.FSM.Audit(100) {
		if a.Action == "session.begin" {
			found = append(found, strings.TrimSpace(a.Actor+" "+a.Object+" "+a.Refused+" "+a.Address))
		}
	}
	if diff := cmp.Diff([]string{"sign-in:  unauthorized 198.51.100.0", "sign-in:ann ann unauthorized 198.51.100.0", "ann ann  127.0.0.1"}, found); diff != "" {
		t.Error(diff)
	}
}

func TestRemovedUserLosesAccessImmediately(t *testing.T) {
	g, admin := withPeople(t, 2)
	add(t, admin, "ann", fsm.Grant{Role: fsm.Viewer})
	session, in := g.enter(t, "ann", 1)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, g.replicas[1].url+"/api/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+in.Secret)
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	if !lines.Scan() {
		t.Fatalf("the stream does not begin: %v", lines.Err())
	}
	if err := admin.RemoveUser(t.Context(), "ann"); err != nil {
		t.Fatal(err)
	}
	_, err = session.Me(t.Context())
	refusedWith(t, "the session of a removed person", err, errs.Unauthorized)
	secret := deploySite(t, admin, "secret-project", "x").ID // wakes the stream, which must end without sending this event
	for lines.Scan() {
		if strings.Contains(lines.Text(), secret) {
			t.Errorf("an open stream tells a removed person %s", lines.Text())
		}
	}
}

func TestUsersCannotGrantRolesBeyondTheirOwn(t *testing.T) {
	testtier.Slow(t)
	g, root := withPeople(t, 1)
	of := func(role fsm.UserRole, projects ...string) fsm.Grant {
		return fsm.Grant{Role: role, Projects: projects}
	}
	add(t, root, "boss", of(fsm.Admin))
	add(t, root, "shopkeeper", of(fsm.Admin, "shop"), of(fsm.Viewer, "docs"))
	add(t, root, "both", of(fsm.Deployer, "docs", "shop"), of(fsm.Viewer))
	add(t, root, "docs-only", of(fsm.Deployer, "docs"))
	c, _ := g.enter(t, "shopkeeper", 0)
	for name, grants := range map[string][]fsm.Grant{
		"for the cluster": {of(fsm.Viewer)}, "for another project": {of(fsm.Viewer, "docs")}, "for both": {of(fsm.Deployer, "docs", "shop")}, "an administrator": {of(fsm.Admin)},
	} {
		_, err := c.AddUser(t.Context(), api.UserAdd{Name: "new", Grants: grants})
		refusedWith(t, "adding somebody "+name, err, errs.Forbidden)
		_, err = c.SetUser(t.Context(), "shopkeeper", api.UserSet{Grants: grants})
		refusedWith(t, "making oneself one "+name, err, errs.Forbidden)
	}
	// A new invitation link would allow signing in as those users.
	_, err := c.InviteUser(t.Context(), "boss")
	refusedWith(t, "a link for the boss", err, errs.NotFound)
	_, err = c.InviteUser(t.Context(), "both")
	refusedWith(t, "a link for somebody with other projects", err, errs.Forbidden)
	refusedWith(t, "removing somebody with other projects", c.RemoveUser(t.Context(), "both"), errs.Forbidden)
	refusedWith(t, "signing out the boss", c.SignOutUser(t.Context(), "boss"), errs.NotFound)

	if _, err := c.AddUser(t.Context(), api.UserAdd{Name: "helper", Grants: []fsm.Grant{of(fsm.Deployer, "shop")}}); err != nil {
		t.Errorf("a helper for one's own project: %v", err)
	}
	list, err := c.Users(t.Context(), client.List{})
	seen := map[string][]fsm.Grant{}
	for _, u := range list.Items {
		seen[u.Name] = u.Grants
	}
	want := map[string][]fsm.Grant{"both": {of(fsm.Deployer, "shop")}, "helper": {of(fsm.Deployer, "shop")}, "shopkeeper": {of(fsm.Admin, "shop")}}
	if diff := cmp.Diff(want, seen); err != nil || diff != "" {
		t.Errorf("he sees (%v)\n%s", err, diff)
	}
	if _, err := c.SetUser(t.Context(), "both", api.UserSet{Grants: []fsm.Grant{of(fsm.Operator, "shop")}}); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]fsm.Grant{of(fsm.Viewer), of(fsm.Deployer, "docs"), of(fsm.Operator, "shop")}, g.State().User("both").Grants); diff != "" {
		t.Errorf("what is for others' projects does not stay:\n%s", diff)
	}
	if _, err := c.SetUser(t.Context(), "both", api.UserSet{}); err != nil {
		t.Errorf("taking away the roles for one's own project: %v", err)
	}
	_, err = c.SetUser(t.Context(), "boss", api.UserSet{})
	refusedWith(t, "taking roles from somebody who has none here", err, errs.NotFound)
	viewer, _ := g.enter(t, "docs-only", 0)
	_, err = viewer.Users(t.Context(), client.List{})
	refusedWith(t, "the list for who is no administrator", err, errs.Forbidden)
}

// A lagging node that does not know an object's owner yet must not assume that it is the caller.
func TestLaggingNodeStillEnforcesOwnership(t *testing.T) {
	g, root := withPeople(t, 2)
	of := []fsm.Grant{{Role: fsm.Admin, Projects: []string{"shop"}}}
	add(t, root, "shopkeeper", of...)
	c, _ := g.enter(t, "shopkeeper", 1)
	for what, try := range map[string]func() error{
		"removing the boss":    func() error { return c.RemoveUser(t.Context(), "boss") },
		"signing out the boss": func() error { return c.SignOutUser(t.Context(), "boss") },
		"removing a channel":   func() error { return c.DeleteChannel(t.Context(), "pager") },
	} {
		g.replicas[1].hold(true)
		g.must(t, fsm.UserPut{Name: "boss", New: true, Grants: []fsm.Grant{{Role: fsm.Admin}}},
			fsm.ChannelSet{Name: "pager", Type: fsm.ChannelEmail, To: []string{"ops@example.org"}, Events: fsm.ChannelEvents})
		done := make(chan error, 1)
		go func() { done <- try() }()
		for waits := range g.replicas[1].waits {
			if waits == g.Applied() {
				break
			}
		}
		g.replicas[1].hold(false)
		refusedWith(t, what, <-done, errs.NotFound)
		if s := g.State(); s.User("boss") == nil || s.Channel("pager") == nil {
			t.Fatalf("%s: it was done", what)
		}
		g.must(t, fsm.UserRemove{Name: "boss"}, fsm.ChannelDelete{Name: "pager"})
	}
}

func TestLinkResolution(t *testing.T) {
	g, _ := withPeople(t, 1)
	g.must(t, fsm.UserPut{Name: "ann", New: true, Grants: []fsm.Grant{{Role: fsm.Viewer}}}, fsm.ProjectCreate{Name: "shop", Domains: []string{"www.example.org"}})
	leads := func(asked, want string) {
		t.Helper()
		_, body := g.direct(t, asked+"/api/users/ann/invite", "127.0.0.1:1", "")
		if !strings.Contains(body, `"link":"`+want+"/invite#") {
			t.Errorf("asked at %s, want a link to %s: %s", asked, want, body)
		}
	}
	leads("https://203.0.113.7:7400", "https://203.0.113.7:7400")
	leads("http://127.0.0.1:7400", "http://127.0.0.1:7400") // the node has no other address
	settings := g.State().Settings()
	settings.APIDomain = "kontiki.example.org"
	g.must(t, fsm.SettingsPut{From: g.State().Cluster().ModifyIndex, Settings: settings})
	leads("http://127.0.0.1:7400", "https://kontiki.example.org")
}
