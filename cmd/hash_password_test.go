package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/ingress/rules"
)

// The printed hash can be used in a project file unchanged.
func TestHashPasswordOutputIsValidInAProjectFile(t *testing.T) {
	testtier.Slow(t)
	code, out, problems := cmdline{args: []string{"hash-password"}, in: canary + "\n"}.run(t)
	hash := strings.TrimSuffix(out, "\n")
	if code != cli.ExitOK || problems != "" || !strings.HasPrefix(hash, "$2a$") || strings.Contains(out, canary) {
		t.Fatalf("%d %q %q", code, out, problems)
	}
	file := filepath.Join(t.TempDir(), "kontiki.yaml")
	if err := os.WriteFile(file, []byte("access:\n  users:\n    team: "+hash+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, problems := kontiki(t, "config", "check", file); code != cli.ExitOK || !strings.Contains(out, "access") || !strings.Contains(out, "team") {
		t.Errorf("%d %s %s", code, out, problems)
	}

	var messages struct{ Hash string }
	code, out, _ = cmdline{args: []string{"hash-password", "--json"}, in: canary + "\n", terminal: true}.run(t)
	if err := json.Unmarshal([]byte(out), &messages); code != cli.ExitOK || err != nil || len(messages.Hash) != 60 || messages.Hash == hash {
		t.Errorf("%d %s %v", code, out, err)
	}
	for name, in := range map[string]string{"UTF-16": "\xff\xfep\x00a\x00s\x00s\x00\r\x00\n\x00"} { // as Windows saves it
		_, out, _ := cmdline{args: []string{"hash-password"}, in: in}.run(t)
		rules := rules.New(fsm.Edge{Access: fsm.Access{Users: map[string]string{"team": strings.TrimSuffix(out, "\n")}}})
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.SetBasicAuth("team", "pass")
		if w := httptest.NewRecorder(); rules.Apply(w, r, "shop.example.org", netip.MustParseAddr("127.0.0.1")) {
			t.Errorf("%s: the password is refused with %d", name, w.Code)
		}
	}
	for _, in := range []string{"", "\n", strings.Repeat("x", 73)} {
		if code, out, problems := (cmdline{args: []string{"hash-password"}, in: in}).run(t); code != cli.ExitUsage || out != "" || problems == "" {
			t.Errorf("%q: %d %s %s", in, code, out, problems)
		}
	}
}

func TestHashPasswordWarnsAboutAGuessablePassword(t *testing.T) {
	code, out, messages := cmdline{args: []string{"hash-password"}, in: "password1234\n"}.run(t)
	if code != cli.ExitOK || !strings.HasPrefix(out, "$2a$") || !strings.Contains(messages, "easy to guess") {
		t.Errorf("exit code %d, output %q, messages %q", code, out, messages)
	}
}
