package cmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/internal/backup"
)

func TestSecretFilesAreDecoded(t *testing.T) {
	const secret = "seven green bottlés"
	var body []byte
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			body, _ = io.ReadAll(r.Body)
		}
		http.Error(w, "{}", http.StatusBadRequest)
	}))
	t.Cleanup(s.Close)
	env := map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}
	for encoding, content := range clitest.SavedAs(secret) {
		file := clitest.WriteFile(t, "secret", content)
		for line, want := range map[string]string{
			"backup - --passphrase-file " + file:                                     `"passphrase":"` + secret + `"`,
			"backup - --passphrase-file -":                                           `"passphrase":"` + secret + `"`,
			"credential set hub --kind registry --host r.test --secret-file " + file: `"secret":"` + secret + `"`,
			"credential set hub --kind ssh --host r.test --known-hosts " + file:      `"known_hosts":"` + secret,
		} {
			body = nil
			_, _, messages := cmdline{args: strings.Fields(line), env: env, in: content}.run(t)
			if !strings.Contains(string(body), want) || strings.Contains(string(body), `\r`) {
				t.Errorf("%s: kontiki %s sent %q, want %s: %s", encoding, line, body, want, messages)
			}
		}
	}
	if _, err := cli.DecodeSecret([]byte("caf\xe9 au lait"), "passphrase", false); err == nil || strings.Contains(err.Error(), "e9") {
		t.Errorf("a secret in Latin-1: %v", err)
	}
}

// Earlier versions return an incomplete backup instead of an error.
func TestAnIncompleteBackupOfAnEarlierVersionReplacesNothing(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderLacks, "the volumes of project shop on node n2: unreachable")
		_, _ = io.WriteString(w, "incomplete")
	}))
	t.Cleanup(s.Close)
	public, _, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	file := clitest.WriteFile(t, "cluster.age", "complete")
	for _, tt := range []struct {
		args    []string
		code    int
		content string
	}{{[]string{file}, cli.ExitFailed, "complete"}, {[]string{"-"}, cli.ExitFailed, "complete"}, {[]string{file, "--allow-incomplete"}, cli.ExitOK, "incomplete"}} {
		code, out, messages := cmdline{args: append([]string{"backup", "--volumes", "--recipient", public}, tt.args...), env: map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}}.run(t)
		if content, err := os.ReadFile(file); err != nil || code != tt.code || out != "" || string(content) != tt.content || !strings.Contains(messages, "project shop on node n2") {
			t.Errorf("%v: exit code %d, output %q, file %q (%v): %s", tt.args, code, out, content, err, messages)
		}
	}
}

func TestNewPassphraseWithWhitespaceGetsAWarning(t *testing.T) {
	const passphrase = "seven green bottles"
	for _, content := range []string{passphrase + " \n", passphrase + "\n  \n", " " + passphrase} {
		args := []string{"backup", "-", "--passphrase-file", clitest.WriteFile(t, "passphrase", content), "--server", freeAddresses(t, 1)[0]}
		_, _, stderr := cmdline{args: args, patience: noRetry}.run(t)
		if !strings.Contains(stderr, "starts or ends with whitespace") {
			t.Errorf("no warning for a new backup with %q: %s", content, stderr)
		}
	}
}
