package server

import (
	"bytes"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/internal/config/nodeconf"
	"kontiki/node"
)

// settingsOf loads node settings as a command with these flags would.
func settingsOf(t *testing.T, env map[string]string, args ...string) (*nodeConfig, error) {
	t.Helper()
	a := &cli.App{Err: os.Stderr, Getenv: func(key string) string { return env[key] }}
	c := &cobra.Command{Use: "x"}
	n := addNodeFlags(a, c)
	if err := c.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	return n, n.load("data", "node")
}

func TestExampleNodeConfigurationIsValid(t *testing.T) {
	n, err := settingsOf(t, nil, "--config", "../../../kontiki.example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	unset := []string{"access_log", "peers", "labels", "docker_host", "trusted_proxies", "builds", "postgres", "postgres_password_file", "raft_heartbeat", "raft_election", "raft_lease"}
	for _, s := range nodeconf.Settings {
		if !strings.Contains(n.Origin(s.Key), "kontiki.example.yaml:") && !slices.Contains(unset, s.Key) {
			t.Errorf("the example does not show %s (it comes from %q)", s.Key, n.Origin(s.Key))
		}
	}
	cfg, err := n.config()
	if err != nil {
		t.Fatal(err)
	}
	if cfg.MaxUpload != 512<<20 || cfg.ClusterAddr != ":7401" || cfg.Advertise != "10.0.0.1" {
		t.Errorf("the example gives %+v", cfg)
	}
}

func TestBadConfigurationNamesFileLineAndKey(t *testing.T) {
	const good = "data: /d\nnode: n1\n"
	for _, tt := range []struct{ name, content, want, hint string }{
		{"unknown key", good + "ingres_addr: :80\n", ":3:ingres_addr: unknown key", "did you mean ingress_addr?"},
		{"key like no other", good + "colour: blue\n", ":3:colour: unknown key", "valid keys are: data, node,"},
		{"key twice", good + "node: n2\n", "node", ""},
		{"bad node name", "data: /d\nnode: N_1\n", `:2:node: "N_1" is not a valid node name`, "lower-case"},
		{"not an address", good + "api_addr: 7400\n", `:3:api_addr: "7400" is not a listen address`, "host:port"},
		{"port too high", good + "api_addr: :70000\n", ":3:api_addr", "0 to 65535"},
		{"one port used twice", good + "api_addr: :9000\n\ningress_addr: 127.0.0.1:9000\n", ":5:ingress_addr: port 9000 is already used by", ":3:api_addr"},
		{"port for HTTPS used twice", good + "ingress_tls_addr: :7480\n", ":3:ingress_tls_addr: port 7480 is already used by ingress_addr (default :7480)", "a different port"},
		{"default port used", good + "ingress_addr: :7400\n", ":3:ingress_addr: port 7400 is already used by api_addr (default :7400)", "a different port"},
		{"no network", good + "trusted_proxies: 10.0.0.5, balancer\n", `:3:trusted_proxies: "balancer" is not a valid IP address`, "192.168.0.0/16"},
		{"peer without a name", good + "peers: 10.0.0.2:7401\n", `:3:peers: "10.0.0.2:7401" is not a valid name=host:port pair`, "n2=10.0.0.2:7401"},
		{"peer without a port", good + "peers: n2=10.0.0.2\n", `:3:peers: "n2=10.0.0.2" is not a valid name=host:port pair`, "n2=10.0.0.2:7401"},
		{"bad engine", good + "engine: podman\n", `:3:engine: "podman" is not one of`, "one of these"},
		{"bad size", good + "max_upload: lots\n", `:3:max_upload: "lots" is not a size`, "MiB"},
		{"no number of builds", good + "builds: all\n", `:3:builds: "all" is not a valid number of builds`, "half the cores"},
		{"too few builds", good + "builds: 0\n", `:3:builds: "0" is not a valid number of builds`, "1 to 1000"},
		{"no time to stop", good + "stop_within: 0s\n", `:3:stop_within: "0s" is not a valid shutdown timeout`, "from 1s to 1h"},
		{"unreachable advertise", good + "advertise: 0.0.0.0\n", `:3:advertise: "0.0.0.0" is not a host`, "without a port"},
		{"advertise with port", good + "advertise: example.org:80\n", ":3:advertise", "without a port"},
		{"bad level", good + "log_level: loud\n", ":3:log_level", "one of these"},
		{"a list", good + "engine: [auto]\n", ":3:engine: expected a single value", "key: value"},
		{"not a mapping", "- data\n", ":1: the top level is not a mapping", "key: value"},
		{"broken YAML", good + "engine: \"auto\n", ":3", "kontiki.example.yaml"},
		{"missing node", "data: /d\n", "node setting is required", ":1:node"},
		{"empty", "# nothing\n", "data setting is required", "--data or KONTIKI_DATA"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "kontiki.yaml", tt.content)
			_, err := settingsOf(t, nil, "--config", file)
			if err == nil || cli.ExitCode(err) != cli.ExitUsage {
				t.Fatalf("error %v with exit code %d", err, cli.ExitCode(err))
			}
			want := tt.want
			if strings.HasPrefix(want, ":") {
				want = file + want
			}
			if text := err.Error(); !strings.Contains(text, want) || !strings.Contains(text, tt.hint) {
				t.Errorf("the error is %q; want %q and %q in it", text, want, tt.hint)
			}
		})
	}
	if _, err := settingsOf(t, nil, "--config", "/nonexistent.yaml"); cli.ExitCode(err) != cli.ExitUsage {
		t.Errorf("a missing file: %v", err)
	}
}

// Older configuration files may use the default HTTPS port for something else.
func TestDefaultHTTPSPortMayBeUsedByAnotherListener(t *testing.T) {
	if _, err := settingsOf(t, nil, "--config", clitest.WriteFile(t, "kontiki.yaml", "data: /d\nnode: n1\napi_addr: :7443\n")); err != nil {
		t.Error(err)
	}
}

func TestFlagsWinOverEnvironmentOverFileOverDefault(t *testing.T) {
	file := clitest.WriteFile(t, "kontiki.yaml", "data: /file\nnode: n1\nengine: docker\nlog_level: debug\nx-team: web\n")
	env := map[string]string{"KONTIKI_DATA": "/env", "KONTIKI_ENGINE": "embedded", "KONTIKI_CONFIG": file}
	n, err := settingsOf(t, env, "--data", "/flag", "--api-addr", ":0", "--ingress-addr", ":0")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, key := range []string{"data", "node", "engine", "log_level", "log_format", "cluster_addr"} {
		got[key] = n.Text(key)
	}
	want := map[string]string{"data": "/flag", "node": "n1", "engine": "embedded", "log_level": "debug", "log_format": "auto", "cluster_addr": ""}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestBadFlagsAndEnvironmentAreNamed(t *testing.T) {
	_, err := settingsOf(t, nil, "--data", "/d", "--node", "n1", "--engine", "x")
	if err == nil || !strings.Contains(err.Error(), `--engine: "x"`) {
		t.Errorf("flag: %v", err)
	}
	_, err = settingsOf(t, map[string]string{"KONTIKI_API_ADDR": "x", "KONTIKI_DATA": "/d", "KONTIKI_NODE": "n1"})
	if err == nil || !strings.Contains(err.Error(), `KONTIKI_API_ADDR: "x"`) {
		t.Errorf("environment: %v", err)
	}
}

// Saved flags override the file as it was when the node was created. Once a setting is changed in the file, the file
// wins, even if the change is reverted.
func TestSavedSettingsOverrideTheFileUntilItIsEdited(t *testing.T) {
	const other = "postgres://kontiki:hunter2@other/kontiki"
	file := clitest.WriteFile(t, "kontiki.yaml", "engine: docker\nbuilds: 2\ntrusted_proxies: 10.0.0.1\ndocker_host: unix:///a.sock\napi_addr: :9000\nnode: n7\npostgres: "+other+"\n")
	data := filepath.Join(t.TempDir(), "d")
	env := map[string]string{"HOME": t.TempDir(), "KONTIKI_DOCKER_HOST": "unix:///b.sock", "KONTIKI_POSTGRES": "postgres://kontiki:hunter3@db/kontiki"}
	create := newInit(&cli.App{Out: io.Discard, Err: io.Discard, Getenv: func(key string) string { return env[key] }})
	create.SetArgs([]string{"--config", file, "--data", data, "--node", "n1", "--engine", "embedded", "--trusted-proxies", "10.0.0.2", "--api-addr", ":9001"})
	if err := create.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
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
			if got := n.Text(key); got != want {
				t.Errorf("%s is %q, want %q", key, got, want)
			}
		}
		var logged bytes.Buffer
		n.ApplyFileEdits(slog.New(slog.NewTextHandler(&logged, nil)))
		return logged.String()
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
	saved := map[string]string{"engine": "embedded", "builds": "2", "trusted_proxies": "10.0.0.2", "docker_host": "unix:///b.sock", "api_addr": ":9001", "node": "n1", "postgres": ""}
	if log := start(saved); !strings.Contains(log, "setting=engine used="+settings) || !strings.Contains(log, "unused="+file+":1:engine") || strings.Contains(log, "setting=builds") {
		t.Errorf("it prints\n%s", log)
	}
	start(map[string]string{"engine": "docker", "api_addr": ":9000", "postgres": other}, "--config", file, "--node", "n1")

	edit("engine: docker", "engine: auto")
	edit("api_addr: :9000", "api_addr: :9002")
	edit("hunter2", "hunter4")
	changed := maps.Clone(saved)
	changed["engine"], changed["api_addr"], changed["postgres"] = "auto", ":9002", strings.Replace(other, "hunter2", "hunter4", 1)
	if log := start(changed); !strings.Contains(log, "setting=engine used="+file+":1:engine") {
		t.Errorf("after a change it prints\n%s", log)
	}
	edit("engine: auto", "engine: docker")
	changed["engine"] = "docker"
	start(changed)
}

func TestRaftTimingsComeFromFileFlagAndEnvironment(t *testing.T) {
	file := clitest.WriteFile(t, "kontiki.yaml", "data: /d\nnode: n1\nraft_election: 2s\n")
	n, err := settingsOf(t, map[string]string{"KONTIKI_RAFT_HEARTBEAT": "500ms"}, "--config", file, "--raft-lease", "20ms")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := n.config()
	if got := cfg.Timing; err != nil || got.Lease != 20*time.Millisecond || got.Heartbeat != 500*time.Millisecond || got.Election != 2*time.Second {
		t.Errorf("the timing is %+v, %v", got, err)
	}
}

func TestDefaultRaftTimings(t *testing.T) {
	n, err := settingsOf(t, nil, "--data", "/d", "--node", "n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := n.config()
	if got := cfg.Timing; err != nil || got.Lease != 120*time.Millisecond || got.Heartbeat != 150*time.Millisecond || got.Election != 150*time.Millisecond {
		t.Errorf("the timing is %+v, %v", got, err)
	}
}

func TestInvalidRaftTimingsAreRejected(t *testing.T) {
	for _, tt := range []struct{ name, lines, want, hint string }{
		{"no duration", "raft_lease: 100\n", `:3:raft_lease: "100" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"too short", "raft_lease: 19ms\n", `:3:raft_lease: "19ms" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"negative", "raft_heartbeat: -1s\n", `:3:raft_heartbeat: "-1s" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"too long", "raft_election: 2001ms\n", `:3:raft_election: "2001ms" is not a valid Raft timeout`, "from 20ms to 2s"},
		{"lease above heartbeat", "raft_heartbeat: 200ms\nraft_election: 200ms\nraft_lease: 300ms\n",
			":5:raft_lease: raft_lease (300ms) must not be longer than raft_heartbeat (200ms)", "raft_lease <= raft_heartbeat <= raft_election"},
		{"heartbeat above election", "raft_heartbeat: 300ms\nraft_election: 200ms\n",
			":3:raft_heartbeat: raft_heartbeat (300ms) must not be longer than raft_election (200ms)", "raft_lease <= raft_heartbeat"},
		{"below the default lease", "raft_heartbeat: 100ms\n",
			":3:raft_heartbeat: raft_lease (120ms) must not be longer than raft_heartbeat (100ms)", "the defaults are 120ms, 150ms and 150ms"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "kontiki.yaml", "data: /d\nnode: n1\n"+tt.lines)
			_, err := settingsOf(t, nil, "--config", file)
			if err == nil || cli.ExitCode(err) != cli.ExitUsage {
				t.Fatalf("error %v with exit code %d", err, cli.ExitCode(err))
			}
			if text := err.Error(); !strings.Contains(text, file+tt.want) || !strings.Contains(text, tt.hint) {
				t.Errorf("the error is %q; want %q and %q in it", text, file+tt.want, tt.hint)
			}
		})
	}
}
