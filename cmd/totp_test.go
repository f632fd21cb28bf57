package cmd

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

// authenticator is standard input that supplies the password, and a code for the key that the command has printed.
type authenticator struct {
	password string
	messages *bytes.Buffer
}

func (a authenticator) Read(p []byte) (int, error) {
	_, key, _ := strings.Cut(a.messages.String(), "Setup key: ")
	code, err := totp.GenerateCode(key, time.Now().Add(30*time.Second))
	if err != nil {
		return 0, err
	}
	return copy(p, a.password+"\r\n"+code+"\r\n"), io.EOF
}

// manageTOTP runs the two-factor commands as the logged-in user ann.
func manageTOTP(t *testing.T, admin, ann live, password string) {
	t.Helper()
	var messages bytes.Buffer
	run := func(want int, command string, in io.Reader) []string {
		t.Helper()
		var out bytes.Buffer
		messages.Reset()
		env := cli.Env{In: in, Out: &out, Err: &messages, Patience: 20 * time.Second, Getenv: func(k string) string { return ann.env[k] }}
		if code := Execute(t.Context(), []string{"totp", command}, env); code != want {
			t.Fatalf("totp %s: exit code %d, want %d\n%s", command, code, want, &messages)
		}
		return strings.Fields(out.String())
	}
	both := func(code string) io.Reader { return strings.NewReader(password + "\n" + code) }
	run(cli.ExitUsage, "enable", strings.NewReader(password))
	ann.has("totp", "is disabled")
	old := run(cli.ExitOK, "enable", authenticator{password, &messages})
	admin.has("user list", "enabled")
	codes := run(cli.ExitOK, "recovery-codes", both(old[0]))
	ann.has("totp status", "Recovery codes left: 10")
	run(cli.ExitDenied, "disable", both(old[1]))
	run(cli.ExitOK, "disable", both(codes[0]))
	run(cli.ExitOK, "enable", authenticator{password, &messages})
	admin.run(cli.ExitOK, "user", "reset-totp", "ann")
	ann.has("totp --json", `"enabled":false`)
}

// The only admin has lost their device and recovery codes, and follows the manual.
func TestOnlyAdminResetsTOTPWithANewToken(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	data, ctx := t.TempDir(), t.Context()
	at, _ := startDev(t, nil, "--data", data)
	server, ca := "https://"+at.API, filepath.Join(data, "tls", "ca.crt")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	withToken := func(token string) live {
		return live{t, map[string]string{"KONTIKI_SERVER": server, "KONTIKI_CA": ca, "KONTIKI_TOKEN": token, "HOME": t.TempDir()}}
	}
	link, err := url.Parse(strings.TrimSpace(withToken(at.Token).has("user add ann --role admin")))
	must(err)
	invite, err := url.ParseQuery(link.Fragment)
	must(err)
	pem, err := os.ReadFile(ca)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	anonymous, err := client.New(client.Config{Addresses: []string{server}, HTTPClient: &http.Client{Transport: transport}})
	must(err)
	signIn := api.SignIn{Name: "ann", Password: "four words in a row"}
	must(anonymous.SetPassword(ctx, api.PasswordSet{Name: "ann", Key: invite.Get("key"), Password: signIn.Password}))
	session, err := anonymous.SignIn(ctx, signIn)
	must(err)
	ann := withToken(session.Secret)
	var messages bytes.Buffer
	env := cli.Env{In: authenticator{signIn.Password, &messages}, Out: io.Discard, Err: &messages, Patience: 20 * time.Second, Getenv: func(k string) string { return ann.env[k] }}
	if code := Execute(ctx, []string{"totp", "enable"}, env); code != cli.ExitOK {
		t.Fatalf("totp enable: exit code %d\n%s", code, &messages)
	}
	ann.has("token revoke admin --yes")
	ann.run(cli.ExitDenied, "user", "reset-totp", "ann")
	if _, err := anonymous.SignIn(ctx, signIn); errs.CodeOf(err) != errs.TOTPRequired {
		t.Fatalf("signing in without a code: %v", err)
	}

	token, _ := live{t, map[string]string{"HOME": t.TempDir()}}.run(cli.ExitOK, "token", "create", "rescue", "--data", data)
	withToken(strings.TrimSpace(token)).has("user reset-totp ann")
	ann.run(cli.ExitDenied, "totp", "status")
	session, err = anonymous.SignIn(ctx, signIn)
	must(err)
	withToken(session.Secret).has("token revoke rescue --yes")
}
