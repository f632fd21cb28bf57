package cmd

import (
	"bytes"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/fsm"
	"kontiki/internal/source"
)

// packedFolder returns the path of an archive with the given files.
func packedFolder(t *testing.T, files map[string]string) string {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "site.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := source.Pack(t.Context(), siteFolder(t, files), "", f); err != nil {
		t.Fatal(err)
	}
	return f.Name()
}

// An archive that the builder would reject is rejected before any request, with the same message and the exit code of a
// failed deployment. A file that is not an archive at all does not count as a failed deployment.
func TestArchivesAreValidatedBeforeUpload(t *testing.T) {
	node := &fakeNode{t: t}
	server := httptest.NewServer(node)
	defer server.Close()
	for _, row := range []struct {
		archive, says string
		code          int
	}{
		{clitest.WriteFile(t, "site.zip", "this is no archive"), "not an archive of a known format", cli.ExitFailed},
		{clitest.WriteFile(t, "site.tar", strings.Repeat("\x00", 10240)), "the archive contains no files", cli.ExitFailed},
		{packedFolder(t, nil), "the archive contains no files", cli.ExitDeployment},
		{packedFolder(t, map[string]string{"main.go": "x"}), "nothing to deploy: looked for Dockerfile and index.html", cli.ExitDeployment},
		{packedFolder(t, map[string]string{"index.html": "x", "kontiki.yaml": "prt: 80"}), "kontiki.yaml:1:prt: unknown key", cli.ExitDeployment},
		{packedFolder(t, map[string]string{"index.html": "x", "kontiki.yaml": "build: {output: dist}"}), "no index.html in the output directory", cli.ExitDeployment},
	} {
		code, _, problems := kontiki(t, "deploy", row.archive, "-p", "shop", "--server", server.URL)
		if code != row.code || !strings.Contains(problems, row.says) {
			t.Errorf("%s: exit code %d, want %d: %s", row.says, code, row.code, problems)
		}
	}
	if node.plan != "" || node.archive != nil {
		t.Error("the node was asked")
	}
}

// Env files, for any environment, are never included in a site, an image or a stored archive.
func TestEnvFilesAreNotUploaded(t *testing.T) {
	secret := "PASSWORD=" + canary + "\n"
	dir := siteFolder(t, map[string]string{"index.html": "x", "kontiki.yaml": "env_file: [shop.env]\nenvironments:\n  staging: {env_file: staging.env}\n  other: {env_file: '${UNSET}.env'}\n",
		"shop.env": secret, "staging.env": secret, ".env": secret})
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	for _, environment := range []string{"", "staging"} {
		node := &fakeNode{t: t, end: fsm.Deployment{ID: fsm.NewID(), Number: 1}}
		server := httptest.NewServer(node)
		code, _, problems := kontiki(t, "deploy", dir, "--detach", "--project", "shop", "--server", server.URL, "--environment", environment, "--env-file", filepath.Join(link, ".env"))
		server.Close()
		if code != cli.ExitOK || node.created.Spec.Env["PASSWORD"] != canary {
			t.Fatalf("exit code %d, sent %v\n%s", code, node.created.Spec.Env, problems)
		}
		if want := "  + upload 2 files, 107 B\n    skip uploading .env, shop.env, staging.env, which is only read locally to set environment variables\n"; !strings.Contains(problems, want) {
			t.Errorf("the plan is:\n%s", problems)
		}
		if diff := cmp.Diff([]string{"index.html", "kontiki.yaml"}, packed(t, node.archive)); diff != "" {
			t.Errorf("uploaded (-want +got):\n%s", diff)
		}
	}
}

// packed lists the files of an archive.
func packed(t *testing.T, archive []byte) (names []string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "archive"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := bytes.NewReader(archive).WriteTo(f); err != nil {
		t.Fatal(err)
	}
	err = source.Walk(t.Context(), f, source.TarGzip, source.DefaultLimits, func(e source.Entry, _ io.Reader) error {
		names = append(names, e.Name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func TestInvalidSources(t *testing.T) {
	site := siteFolder(t, map[string]string{"index.html": "x"})
	env := clitest.WriteFile(t, "bad.env", "OK=1\nnot a name="+canary+"\n")
	for _, row := range []struct {
		name string
		args []string
		says string
	}{
		{"two", []string{site, "--image", "nginx"}, "expected one source, got 2"},
		{"ref without git", []string{site, "--ref", "main"}, "require --git"},
		{"pull without image", []string{site, "--pull", "always"}, "requires --image"},
		{"credential for a folder", []string{site, "--credential", "hub"}, "requires --git or --image"},
		{"port", []string{"--image", "nginx", "--port", "70000"}, "invalid port 70000"},
		{"health path", []string{site, "--health-path", "http://x"}, "slash"},
		{"zero timeout", []string{site, "--health-timeout", "0s"}, "above zero"},
		{"health", []string{"--image", "nginx", "--health", "ping"}, "http, tcp"},
		{"domain", []string{site, "--domain", "nodots"}, "not a valid domain"},
		{"env", []string{"--image", "nginx", "--env", "a b=" + canary}, "invalid variable name"},
		{"env that is not set", []string{"--image", "nginx", "--env", "UNSET_HERE"}, "UNSET_HERE is not set"},
		{"env file", []string{"--image", "nginx", "--env-file", env}, "bad.env:2"},
		{"no env file", []string{"--image", "nginx", "--env-file", filepath.Join(os.TempDir(), "nonexistent")}, "read the env file"},
	} {
		t.Run(row.name, func(t *testing.T) {
			code, out, problems := kontiki(t, append([]string{"deploy", "--project", "x"}, row.args...)...)
			if code != cli.ExitUsage || out != "" || !strings.Contains(problems, row.says) || !strings.Contains(problems, "next: ") || strings.Contains(problems, canary) {
				t.Errorf("exit code %d, %q:\n%s", code, out, problems)
			}
		})
	}
}
