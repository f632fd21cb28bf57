package nodeconf

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/config"
)

// load loads the settings for a command line of flags and their values.
func load(t *testing.T, env map[string]string, args ...string) (*Config, error) {
	t.Helper()
	flags := map[string]string{}
	for pair := range slices.Chunk(args, 2) {
		flags[strings.ReplaceAll(strings.TrimPrefix(pair[0], "--"), "-", "_")] = pair[1]
	}
	noIdentity := func(string) (Identity, bool) { return Identity{}, false }
	return Load(Sources{Flags: flags, Getenv: func(key string) string { return env[key] }, Identity: noIdentity}, "data", "node")
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// saveAndLoad saves a command's settings to a data directory, and returns them with the settings that a server loads from it.
func saveAndLoad(t *testing.T, env map[string]string, args, serverArgs []string) (created, server *Config) {
	t.Helper()
	created, err := load(t, env, append([]string{"--node", "n1", "--data", "/nowhere"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if content := created.SavedContent(); content != nil {
		if err := os.WriteFile(filepath.Join(dir, SavedFile), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server, err = load(t, nil, append([]string{"--node", "n1", "--data", dir}, serverArgs...)...)
	if err != nil {
		t.Fatal(err)
	}
	return created, server
}

func TestSavedSettingsApplyAtLaterStarts(t *testing.T) {
	env := map[string]string{"KONTIKI_BUILDS": "3", "KONTIKI_DOCKER_HOST": "unix:///run/its own.sock"}
	_, server := saveAndLoad(t, env, []string{"--engine", "docker", "--api-addr", ":9000", "--log-level", "debug"}, []string{"--log-level", "warn"})
	for key, want := range map[string]string{"engine": "docker", "builds": "3", "docker_host": "unix:///run/its own.sock", "log_level": "warn", "max_upload": "512MiB", "api_addr": ""} {
		if got := server.Text(key); got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
	if _, server := saveAndLoad(t, nil, nil, nil); len(server.saved) != 0 {
		t.Errorf("saved %v although nothing was set", server.saved)
	}
}

// The configuration file is reread at each start, so removed settings are not remembered.
func TestConfigurationFileIsReadAtEveryStart(t *testing.T) {
	file := writeFile(t, "kontiki.yaml", "engine: docker\nbuilds: 2\n")
	created, server := saveAndLoad(t, nil, []string{"--config", file}, nil)
	if server.Text("engine") != "docker" || server.Text("builds") != "2" {
		t.Errorf("loaded %v", server.values)
	}
	if err := os.WriteFile(file, []byte("builds: 4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Dir(strings.SplitN(server.saved[keyConfig].Origin, ":", 2)[0])
	reloaded, err := load(t, nil, "--node", "n1", "--data", dir)
	if err != nil || reloaded.Text("engine") != "auto" || reloaded.Text("builds") != "4" {
		t.Errorf("after a change, loaded %v, %v", reloaded.values, err)
	}
	if strings.Contains(string(created.SavedContent()), "docker") {
		t.Errorf("saved values from the file:\n%s", created.SavedContent())
	}
}

// A script may have passed a temporary file that no longer exists when the node starts.
func TestNodeStartsWithoutItsConfigurationFile(t *testing.T) {
	file := writeFile(t, "kontiki.yaml", "engine: docker\nbuilds: 2\n")
	created, _ := saveAndLoad(t, nil, []string{"--config", file, "--log-level", "warn"}, nil)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, SavedFile), []byte("config: "+file+"\nlog_level: warn\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := load(t, nil, "--node", "n1", "--data", dir)
	if err != nil || c.Text("engine") != "auto" || c.Text("log_level") != "warn" || created.Text("engine") != "docker" {
		t.Fatalf("loaded %v, %v", c.values, err)
	}
	var logged bytes.Buffer
	c.ApplyFileEdits(slog.New(slog.NewTextHandler(&logged, nil)))
	if !strings.Contains(logged.String(), file) || !strings.Contains(logged.String(), "--config") {
		t.Errorf("logged %s", &logged)
	}
	if _, err := load(t, nil, "--node", "n1", "--data", dir, "--config", file); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("with --config for a missing file: %v", err)
	}
}

// Settings read from a pipe are saved, because the pipe cannot be read again.
func TestSettingsFromAPipeAreSaved(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := w.WriteString("engine: embedded\nbuilds: 2\n"); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	created, server := saveAndLoad(t, nil, []string{"--config", fmt.Sprintf("/dev/fd/%d", r.Fd()), "--builds", "3"}, nil)
	if server.Text("engine") != "embedded" || server.Text("builds") != "3" || strings.Contains(string(created.SavedContent()), "/dev/fd") {
		t.Errorf("loaded %v from\n%s", server.values, created.SavedContent())
	}
}

func TestPasswordsAreNotSaved(t *testing.T) {
	const dsn = "postgres://kontiki:hunter2@db/kontiki"
	env := map[string]string{"KONTIKI_POSTGRES": dsn}
	created, server := saveAndLoad(t, env, nil, nil)
	if strings.Contains(string(created.SavedContent()), "hunter2") || server.Text("postgres") != "" {
		t.Errorf("saved:\n%s", created.SavedContent())
	}
	if got := server.missingSecrets(); len(got) != 1 || got[0] != "postgres" {
		t.Errorf("missing: %v", got)
	}
	if line := created.StartCommand(); line != "KONTIKI_POSTGRES=… kontiki server --data /nowhere" {
		t.Errorf("the next command is %s", line)
	}
	server.values["postgres"] = config.Value{Text: dsn}
	if got := server.missingSecrets(); len(got) != 0 {
		t.Errorf("missing after it was passed again: %v", got)
	}
}
