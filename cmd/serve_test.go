package cmd

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

// siteDirectory creates a project directory with two releases, of which the second is current.
func siteDirectory(t *testing.T) string {
	t.Helper()
	root := filepath.Join(t.TempDir(), "hello")
	for _, release := range []string{"r1", "r2"} {
		dir := filepath.Join(root, "releases", release)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("release "+release), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("releases/r2", filepath.Join(root, "current")); err != nil {
		t.Fatal(err)
	}
	return root
}

// startServe runs serve and returns its URL. stop stops it and returns its exit code.
func startServe(t *testing.T, args ...string) (url string, stop func() int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	read, write := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		args := append([]string{"serve", "--listen", "127.0.0.1:0"}, args...)
		ended <- Execute(ctx, args, cli.Env{In: strings.NewReader(""), Out: io.Discard, Err: write, Getenv: func(string) string { return "" }})
		_ = write.Close() // closing a pipe cannot fail
	}()
	messages := bufio.NewReader(read)
	line, err := messages.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, messages) }() // ends with the command
	return "http://" + strings.TrimSpace(line[strings.LastIndex(line, " ")+1:]) + "/", func() int {
		cancel()
		return <-ended
	}
}

func TestServeServesAFolder(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(dir, "link")
	site := filepath.Join(dir, "site")
	if err := os.Symlink("site", link); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(site, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(site, "index.html"), []byte("as it lies there"), 0o644); err != nil {
		t.Fatal(err)
	}
	url, stop := startServe(t, "--root", link)
	if got := get(t, url, ""); got != "as it lies there" {
		t.Errorf("got %q", got)
	}
	if code := stop(); code != cli.ExitInterrupted {
		t.Errorf("it ended with exit code %d", code)
	}
}

func TestServeServesTheCurrentReleaseAndThePinnedOne(t *testing.T) {
	for _, trust := range []bool{false, true} {
		t.Run(fmt.Sprintf("trust %v", trust), func(t *testing.T) {
			url, stop := startServe(t, "--root", siteDirectory(t), fmt.Sprintf("--trust-release-header=%v", trust))
			want := map[string]string{"": "release r2", "r1": "release r2"}
			if trust {
				want["r1"] = "release r1"
			}
			for pinned, body := range want {
				if got := get(t, url, pinned); got != body {
					t.Errorf("asked for %q got %q, want %q", pinned, got, body)
				}
			}
			if code, _, problems := kontiki(t, "serve", "--check", url); code != cli.ExitOK {
				t.Errorf("check of a healthy server: exit code %d: %s", code, problems)
			}
			if code, _, _ := kontiki(t, "serve", "--check", url+"nothing"); code != cli.ExitFailed {
				t.Errorf("check of a page that is not there: exit code %d", code)
			}
			if code := stop(); code != cli.ExitInterrupted {
				t.Errorf("it ended with exit code %d", code)
			}
			if code, _, _ := kontiki(t, "serve", "--check", url); code != cli.ExitFailed {
				t.Errorf("check of a server that is gone: exit code %d", code)
			}
		})
	}
}

func get(t *testing.T, url, release string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if release != "" {
		req.Header.Set("Kontiki-Release", release)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var body bytes.Buffer
	if _, err := body.ReadFrom(res.Body); err != nil {
		t.Fatal(err)
	}
	return body.String()
}
