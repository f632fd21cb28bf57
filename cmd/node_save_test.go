package cmd

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/internal/config"
	"kontiki/node"
)

// told saves a command's settings to a data directory, and returns them with the settings that a server loads from it.
func told(t *testing.T, env map[string]string, args, serverArgs []string) (made, server *nodeConfig) {
	t.Helper()
	made, err := settingsOf(t, env, append([]string{"--node", "n1", "--data", "/nowhere"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if content := made.remembered(); content != nil {
		if err := os.WriteFile(filepath.Join(dir, node.SettingsFile), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server, err = settingsOf(t, nil, append([]string{"--node", "n1", "--data", dir}, serverArgs...)...)
	if err != nil {
		t.Fatal(err)
	}
	return made, server
}

func TestAServerKnowsWhatItsNodeWasToldWhenItWasMade(t *testing.T) {
	env := map[string]string{"KONTIKI_BUILDS": "3", "KONTIKI_DOCKER_HOST": "unix:///run/its own.sock"}
	_, server := told(t, env, []string{"--engine", "docker", "--api-addr", ":9000", "--log-level", "debug"}, []string{"--log-level", "warn"})
	for key, want := range map[string]string{"engine": "docker", "builds": "3", "docker_host": "unix:///run/its own.sock", "log_level": "warn", "max_upload": "512MiB", "api_addr": ""} {
		if got := server.text(key); got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
	if _, server := told(t, nil, nil, nil); len(server.told) != 0 {
		t.Errorf("of nothing it has %v", server.told)
	}
}

// The configuration file is reread at each start, so removed settings are not remembered.
func TestAServerReadsTheFileThatItsNodeWasMadeWith(t *testing.T) {
	file := writeFile(t, "kontiki.yaml", "engine: docker\nbuilds: 2\n")
	made, server := told(t, nil, []string{"--config", file}, nil)
	if server.text("engine") != "docker" || server.text("builds") != "2" {
		t.Errorf("it has %v", server.values)
	}
	if err := os.WriteFile(file, []byte("builds: 4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Dir(strings.SplitN(server.told[keyConfig].Origin, ":", 2)[0])
	again, err := settingsOf(t, nil, "--node", "n1", "--data", dir)
	if err != nil || again.text("engine") != "auto" || again.text("builds") != "4" {
		t.Errorf("after a change it has %v, %v", again.values, err)
	}
	if strings.Contains(string(made.remembered()), "docker") {
		t.Errorf("it keeps what is in the file:\n%s", made.remembered())
	}
}

// Saved flags override the file as it was when the node was created. Once a setting is changed in the file, the file
// wins, even if the change is reverted.
func TestWhatANodeWasToldWinsOverItsFileUntilThatIsChanged(t *testing.T) {
	const other = "postgres://kontiki:hunter2@other/kontiki"
	file := writeFile(t, "kontiki.yaml", "engine: docker\nbuilds: 2\ntrusted_proxies: 10.0.0.1\ndocker_host: unix:///a.sock\napi_addr: :9000\nnode: n7\npostgres: "+other+"\n")
	data := filepath.Join(t.TempDir(), "d")
	env := map[string]string{"HOME": t.TempDir(), "KONTIKI_DOCKER_HOST": "unix:///b.sock", "KONTIKI_POSTGRES": "postgres://kontiki:hunter3@db/kontiki"}
	code, _, problems := cmdline{args: []string{"init", "--config", file, "--data", data, "--node", "n1", "--engine", "embedded", "--trusted-proxies", "10.0.0.2", "--api-addr", ":9001"}, env: env}.run(t)
	if code != ExitOK {
		t.Fatal(problems)
	}
	settings := filepath.Join(data, node.SettingsFile)
	if text, err := os.ReadFile(settings); err != nil || strings.Contains(string(text), "hunter") {
		t.Errorf("it keeps\n%s%v", text, err)
	}
	start := func(want map[string]string, args ...string) (log string) {
		t.Helper()
		n, err := settingsOf(t, nil, append([]string{"--data", data}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		for key, want := range want {
			if got := n.text(key); got != want {
				t.Errorf("%s is %q, want %q", key, got, want)
			}
		}
		var said bytes.Buffer
		n.heedFile(node.Config{DataDir: data, Logger: slog.New(slog.NewTextHandler(&said, nil))})
		return said.String()
	}
	edit := func(old, new string) {
		t.Helper()
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, []byte(strings.Replace(string(text), old, new, 1)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	told := map[string]string{"engine": "embedded", "builds": "2", "trusted_proxies": "10.0.0.2", "docker_host": "unix:///b.sock", "api_addr": ":9001", "node": "n1", "postgres": ""}
	if log := start(told); !strings.Contains(log, "setting=engine used="+settings) || !strings.Contains(log, "unused="+file+":1:engine") || strings.Contains(log, "setting=builds") {
		t.Errorf("it says\n%s", log)
	}
	start(map[string]string{"engine": "docker", "api_addr": ":9000", "postgres": other}, "--config", file, "--node", "n1")

	edit("engine: docker", "engine: auto")
	edit("api_addr: :9000", "api_addr: :9002")
	edit("hunter2", "hunter4")
	changed := maps.Clone(told)
	changed["engine"], changed["api_addr"], changed["postgres"] = "auto", ":9002", strings.Replace(other, "hunter2", "hunter4", 1)
	if log := start(changed); !strings.Contains(log, "setting=engine used="+file+":1:engine") {
		t.Errorf("after a change it says\n%s", log)
	}
	edit("engine: auto", "engine: docker")
	changed["engine"] = "docker"
	start(changed)
}

// A script may have passed a temporary file that no longer exists when the node starts.
func TestANodeStartsWithoutTheFileThatItWasMadeWith(t *testing.T) {
	file := writeFile(t, "kontiki.yaml", "engine: docker\nbuilds: 2\n")
	made, _ := told(t, nil, []string{"--config", file, "--log-level", "warn"}, nil)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, node.SettingsFile), []byte("config: "+file+"\nlog_level: warn\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := settingsOf(t, nil, "--node", "n1", "--data", dir)
	if err != nil || n.text("engine") != "auto" || n.text("log_level") != "warn" || made.text("engine") != "docker" {
		t.Fatalf("it has %v, %v", n.values, err)
	}
	var said bytes.Buffer
	n.heedFile(node.Config{DataDir: dir, Logger: slog.New(slog.NewTextHandler(&said, nil))})
	if !strings.Contains(said.String(), file) || !strings.Contains(said.String(), "--config") {
		t.Errorf("it says %s", &said)
	}
	if _, err := settingsOf(t, nil, "--node", "n1", "--data", dir, "--config", file); exitCode(err) != ExitUsage {
		t.Errorf("with a file that is given and not there: %v", err)
	}
}

// Settings read from a pipe are saved, because the pipe cannot be read again.
func TestOfAPipeTheContentIsRemembered(t *testing.T) {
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
	made, server := told(t, nil, []string{"--config", fmt.Sprintf("/dev/fd/%d", r.Fd()), "--builds", "3"}, nil)
	if server.text("engine") != "embedded" || server.text("builds") != "3" || strings.Contains(string(made.remembered()), "/dev/fd") {
		t.Errorf("it has %v of\n%s", server.values, made.remembered())
	}
}

func TestPasswordsAreAskedForAgain(t *testing.T) {
	const dsn = "postgres://kontiki:hunter2@db/kontiki"
	env := map[string]string{"KONTIKI_POSTGRES": dsn}
	made, server := told(t, env, nil, nil)
	if strings.Contains(string(made.remembered()), "hunter2") || server.text("postgres") != "" {
		t.Errorf("it keeps\n%s", made.remembered())
	}
	if got := server.missing(); len(got) != 1 || got[0] != "postgres" {
		t.Errorf("it misses %v", got)
	}
	if line := made.serverLine(); line != "KONTIKI_POSTGRES=… kontiki server --data /nowhere" {
		t.Errorf("the next command is %s", line)
	}
	server.values["postgres"] = config.Value{Text: dsn}
	if got := server.missing(); len(got) != 0 {
		t.Errorf("when it is given again it misses %v", got)
	}
}
