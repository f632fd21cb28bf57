package cmd

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"kontiki/api"
	"kontiki/internal/backup"
)

// savedAs returns a line of text as different editors save it.
func savedAs(line string) map[string]string {
	little, big := "\xff\xfe", "\xfe\xff"
	for _, u := range utf16.Encode([]rune(line + "\r\n")) {
		little += string([]byte{byte(u), byte(u >> 8)})
		big += string([]byte{byte(u >> 8), byte(u)})
	}
	return map[string]string{"plain": line, "LF": line + "\n", "BOM and CRLF": "\ufeff" + line + "\r\n", "UTF-16LE": little, "UTF-16BE": big}
}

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
	for encoding, content := range savedAs(secret) {
		file := writeFile(t, "secret", content)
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
	if _, err := decodeSecret([]byte("caf\xe9 au lait"), "passphrase", false); err == nil || strings.Contains(err.Error(), "e9") {
		t.Errorf("a secret in Latin-1: %v", err)
	}
}

func TestBackupsWithAnUndecodedPassphraseStillOpen(t *testing.T) {
	files := savedAs("seven green bottles")
	for created, opened := range map[string]string{"BOM and CRLF": "plain", "UTF-16LE": "UTF-16LE"} {
		var received string // by a node of an earlier version
		sent, err := json.Marshal(strings.TrimRight(files[created], "\r\n"))
		if err == nil {
			err = json.Unmarshal(sent, &received)
		}
		if err != nil {
			t.Fatal(err)
		}
		to, err := backup.For(received, nil)
		if err != nil {
			t.Fatal(err)
		}
		to[0].(interface{ SetWorkFactor(int) }).SetWorkFactor(1)
		var file bytes.Buffer
		if err := backup.Write(&file, to, backup.Content{State: strings.NewReader("")}); err != nil {
			t.Fatal(err)
		}
		for _, content := range []string{files[created], files[opened]} {
			with, err := (&app{}).openers(keyFlags{passphraseFile: writeFile(t, "passphrase", content)})
			if err == nil {
				_, err = backup.Read(bytes.NewReader(file.Bytes()), with, backup.Visitor{})
			}
			if err != nil {
				t.Errorf("created with %s, opened with %q: %v", created, content, err)
			}
		}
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
	file := writeFile(t, "cluster.age", "complete")
	for _, tt := range []struct {
		args    []string
		code    int
		content string
	}{{[]string{file}, ExitFailed, "complete"}, {[]string{"-"}, ExitFailed, "complete"}, {[]string{file, "--allow-incomplete"}, ExitOK, "incomplete"}} {
		code, out, messages := cmdline{args: append([]string{"backup", "--volumes", "--recipient", public}, tt.args...), env: map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}}.run(t)
		if content, err := os.ReadFile(file); err != nil || code != tt.code || out != "" || string(content) != tt.content || !strings.Contains(messages, "project shop on node n2") {
			t.Errorf("%v: exit code %d, output %q, file %q (%v): %s", tt.args, code, out, content, err, messages)
		}
	}
}

func TestWhitespaceAroundAPassphrase(t *testing.T) {
	const passphrase = "seven green bottles"
	to, err := backup.For(passphrase, nil)
	if err != nil {
		t.Fatal(err)
	}
	to[0].(interface{ SetWorkFactor(int) }).SetWorkFactor(1)
	var file bytes.Buffer
	if err := backup.Write(&file, to, backup.Content{State: strings.NewReader("")}); err != nil {
		t.Fatal(err)
	}
	for _, content := range []string{passphrase + " \n", passphrase + "\n  \n", " " + passphrase} {
		name := writeFile(t, "passphrase", content)
		with, err := (&app{}).openers(keyFlags{passphraseFile: name})
		if err == nil {
			_, err = backup.Read(bytes.NewReader(file.Bytes()), with, backup.Visitor{})
		}
		if err != nil {
			t.Errorf("open with %q: %v", content, err)
		}
	}
}

func TestNewPassphraseWithWhitespaceGetsAWarning(t *testing.T) {
	const passphrase = "seven green bottles"
	for _, content := range []string{passphrase + " \n", passphrase + "\n  \n", " " + passphrase} {
		_, _, stderr := cmdline{args: []string{"backup", "-", "--passphrase-file", writeFile(t, "passphrase", content)}}.run(t)
		if !strings.Contains(stderr, "starts or ends with whitespace") {
			t.Errorf("no warning for a new backup with %q: %s", content, stderr)
		}
	}
}
