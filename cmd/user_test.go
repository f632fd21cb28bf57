package cmd

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// browser is an HTTP client with one user's cookies.
type browser struct {
	*http.Client
	t    *testing.T
	base string
}

func newBrowser(t *testing.T, base string) browser {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return browser{&http.Client{Jar: jar}, t, base}
}

// open requests a page, or submits a form if there are fields. It returns the final location and the body.
func (b browser) open(path string, fields url.Values) (at, body string) {
	b.t.Helper()
	method, content := http.MethodGet, io.Reader(http.NoBody)
	if fields != nil {
		method, content = http.MethodPost, strings.NewReader(fields.Encode())
	}
	r, err := http.NewRequestWithContext(b.t.Context(), method, b.base+path, content)
	if err != nil {
		b.t.Fatal(err)
	}
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	res, err := b.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		b.t.Errorf("%s %s: status %d, %v with\n%s", method, path, res.StatusCode, err, text)
	}
	return res.Request.URL.RequestURI(), string(text)
}

func TestUserCommands(t *testing.T) {
	env, _ := devNode(t)
	l := live{t, env}
	out, messages := l.run(cli.ExitOK, "user", "add", "ann", "--role", "viewer", "--role", "deployer:shop")
	link, err := url.Parse(strings.TrimSpace(out))
	if err != nil || !strings.HasPrefix(out, env["KONTIKI_SERVER"]+"/invite#") || !strings.Contains(messages, "only once") {
		t.Fatalf("it prints %s%s (%v)", out, messages, err)
	}
	l.has("user", "ann", "deployer:shop", "invited")
	l.run(cli.ExitFailed, "user", "add", "ann", "--role", "viewer")
	l.run(cli.ExitUsage, "user", "add", "otto")
	l.run(cli.ExitNotFound, "user", "invite", "otto")
	l.run(cli.ExitNotFound, "user", "set", "../x", "--role", "viewer")

	given, err := url.ParseQuery(link.Fragment)
	if err != nil {
		t.Fatal(err)
	}
	ann := newBrowser(t, env["KONTIKI_SERVER"])
	const password = "four words in a row"
	if at, body := ann.open("/invite", url.Values{"name": given["name"], "key": given["key"], "password": {password}, "again": {password}}); at != "/" || !strings.Contains(body, "<bdi>ann</bdi>") {
		t.Fatalf("the link leads to %s with\n%s", at, body)
	}
	home := map[string]string{"HOME": t.TempDir()}
	loginAndOut(t, live{t, home}, ann, func() { manageTOTP(t, l, live{t, home}, password) })
	ann.open("/sign-in", url.Values{"name": {"ann"}, "password": {password}})

	l.run(cli.ExitOK, "user", "set", "ann", "--role", "viewer", "--role", "deployer:shop,docs")
	l.has("user list", "viewer deployer:docs,shop", "set")
	if out, _ := l.run(cli.ExitOK, "user", "invite", "ann", "--json"); !strings.Contains(out, `"link":"`+env["KONTIKI_SERVER"]+`/invite#`) {
		t.Errorf("it prints %s", out)
	}
	l.run(cli.ExitOK, "user", "sign-out", "ann")
	if at, _ := ann.open("/people", nil); !strings.HasPrefix(at, "/sign-in") {
		t.Errorf("after being signed out she is at %s", at)
	}
	l.run(cli.ExitUsage, "user", "remove", "ann")
	l.run(cli.ExitOK, "user", "remove", "ann", "--yes")
	l.run(cli.ExitNotFound, "user", "remove", "ann", "--yes")
}

// loginAndOut runs kontiki login and approves it in the browser. It calls loggedIn before it logs out.
func loginAndOut(t *testing.T, l live, ann browser, loggedIn func()) {
	t.Helper()
	if _, messages := l.run(cli.ExitUsage, "logout"); !strings.Contains(messages, "next: kontiki login") {
		t.Errorf("without a login it prints:\n%s", messages)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l.run(cli.ExitOK, "context", "set", "--token", "kt_of_init")
	if _, messages := l.run(cli.ExitUsage, "login", "--server", ann.base); !strings.Contains(messages, "replaces the stored API token") {
		t.Errorf("with another token stored it prints:\n%s", messages)
	}
	if l.run(cli.ExitUsage, "logout"); storedToken(t, l) != "kt_of_init" {
		t.Error("logging out has forgotten another token")
	}
	opened, ended := make(chan string, 1), make(chan int, 1)
	var out, messages bytes.Buffer // read after the command exits
	go func() {
		ended <- Execute(ctx, []string{"login", "--yes", "--server", ann.base}, cli.Env{In: strings.NewReader(""), Out: &out, Err: &messages, Getenv: func(k string) string { return l.env[k] },
			Browse: func(address string) error { opened <- address; return nil }})
	}()
	var address string
	select {
	case address = <-opened:
	case code := <-ended:
		t.Fatalf("it exits with %d:\n%s", code, &messages)
	}
	path := strings.TrimPrefix(address, ann.base)
	if at, _ := newBrowser(t, ann.base).open(path, nil); !strings.HasPrefix(at, "/sign-in?back=%2Flogin%3Fhash") {
		t.Errorf("who has not signed in is led to %s", at)
	}
	_, page := ann.open(path, nil)
	asked, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	if at, body := ann.open("/login", url.Values{"hash": asked.Query()["hash"], "name": asked.Query()["name"]}); !strings.Contains(body, "is signed in") {
		t.Fatalf("approving the login leads to %s with\n%s", at, body)
	}
	if code := <-ended; code != cli.ExitOK || !strings.Contains(messages.String(), "logged in as ann") {
		t.Fatalf("it exits with %d:\n%s", code, &messages)
	}
	_, code, _ := strings.Cut(messages.String(), "code: ")
	if code, _, _ = strings.Cut(code, "\n"); len(code) != 9 || !strings.Contains(page, code) {
		t.Errorf("the terminal shows the code %q, the browser\n%s", code, page)
	}
	var me struct{ Items []fsm.Token }
	if err := json.Unmarshal([]byte(l.has("token list --json")), &me); err != nil {
		t.Fatal(err)
	}
	found := false
	for _, token := range me.Items {
		found = found || strings.HasPrefix(token.Name, "login-") && token.User == "ann"
	}
	if !found {
		t.Errorf("her tokens are %+v", me.Items)
	}
	stolen := live{t, map[string]string{"HOME": t.TempDir(), "KONTIKI_SERVER": ann.base, "KONTIKI_TOKEN": storedToken(t, l)}}
	stolen.run(cli.ExitOK, "projects")
	loggedIn()
	l.run(cli.ExitOK, "logout")
	stolen.run(cli.ExitDenied, "projects")
}

func storedToken(t *testing.T, l live) string {
	t.Helper()
	x, err := (&cli.App{Getenv: func(k string) string { return l.env[k] }}).LoadContext()
	if err != nil || x.Token == "" {
		t.Fatalf("the context has no token: %v", err)
	}
	return x.Token
}
