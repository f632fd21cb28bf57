package cmd

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/config/nodeconf"
	"kontiki/node"
)

// installedMachine has the package's configuration file, whose data directory does not exist yet.
type installedMachine struct {
	t            *testing.T
	config, data string
	env          map[string]string
}

func newInstalledMachine(t *testing.T) *installedMachine {
	t.Helper()
	dir := t.TempDir()
	m := &installedMachine{t, filepath.Join(dir, "kontiki.yaml"), filepath.Join(dir, "data"), map[string]string{"HOME": t.TempDir()}}
	ports := freeAddresses(t, 3)
	text := "data: " + m.data + "\ncluster_addr: " + ports[0] + "\napi_addr: " + ports[1] + "\ningress_addr: " + ports[2] + "\n"
	if err := os.WriteFile(m.config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *installedMachine) run(wantCode int, args ...string) string {
	m.t.Helper()
	var out bytes.Buffer
	env := cli.Env{In: strings.NewReader(""), Out: &out, Err: &out, SystemConfig: m.config, Getenv: func(key string) string { return m.env[key] }}
	if code := Execute(m.t.Context(), args, env); code != wantCode {
		m.t.Errorf("kontiki %s: exit code %d, want %d\n%s", strings.Join(args, " "), code, wantCode, &out)
	}
	return out.String()
}

func TestPackageConfigurationIsTheDefault(t *testing.T) {
	testtier.Slow(t)
	m := newInstalledMachine(t)
	m.env["KONTIKI_DATA"] = filepath.Join(t.TempDir(), "other")
	if out := m.run(cli.ExitUsage, "init"); !strings.Contains(out, "node setting is required") {
		t.Errorf("with KONTIKI_DATA it prints %s", out)
	}
	delete(m.env, "KONTIKI_DATA")
	if out := m.run(cli.ExitOK, "init"); !strings.Contains(out, "next: systemctl start kontiki") {
		t.Errorf("it prints %s", out)
	}
	if out := m.run(cli.ExitUnreachable, "status"); !strings.Contains(out, "systemctl status kontiki") { // the service may be in a crash loop
		t.Errorf("while the node does not run it prints %s", out)
	}
	id, err := node.LoadIdentity(m.data)
	if err != nil {
		t.Fatal(err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	if name, _, _ := strings.Cut(strings.ToLower(host), "."); id.NodeID != name {
		t.Errorf("the node of machine %s is called %s", host, id.NodeID)
	}
	if want := nodeconf.MachineAddress(); want != "" && id.Advertise != want {
		t.Errorf("it is found at %s, not at %s", id.Advertise, want)
	}
	if out := m.run(cli.ExitUsage, "init"); !strings.Contains(out, "this machine is already a node") {
		t.Errorf("the second time it prints %s", out)
	}
	if out := m.run(cli.ExitUsage, "recover"); !strings.Contains(out, id.ClusterID) {
		t.Errorf("recover finds %s", out)
	}
}

// The service runs the node in the package's data directory, even if that was passed with --data.
func TestDataFlagMayNameThePackageDirectory(t *testing.T) {
	m := newInstalledMachine(t)
	if out := m.run(cli.ExitOK, "init", "--data", m.data+"/", "--node", "n1"); !strings.Contains(out, "next: systemctl start kontiki") {
		t.Errorf("for the package's directory it prints %s", out)
	}
	if err := os.RemoveAll(m.data); err != nil {
		t.Fatal(err)
	}
	m.run(cli.ExitOK, "init", "--data", m.data, "--node", "n1", "--config", clitest.WriteFile(t, "other.yaml", "builds: 3\n"))
	if kept, err := os.ReadFile(filepath.Join(m.data, node.SettingsFile)); err != nil || !strings.Contains(string(kept), "\nbuilds: \"3\"\n") {
		t.Errorf("for a file that the service does not read it saves %s (%v)", kept, err)
	}
	other := filepath.Join(t.TempDir(), "other")
	if out := m.run(cli.ExitOK, "init", "--data", other, "--node", "n1"); !strings.Contains(out, "next: kontiki server --data "+other) {
		t.Errorf("for another directory it prints %s", out)
	}
}

// Root creates a node for the user that will run it, and does not run it as root.
func TestNodeCreatedByRootBelongsToTheServiceUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Log("not running as root: ownership changes are not tested")
		return
	}
	m := newInstalledMachine(t)
	if err := os.Mkdir(m.data, 0o700); err != nil {
		t.Fatal(err)
	}
	const nobody = 65534
	if err := os.Chown(m.data, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	owner := nodeconf.OwnerOf(m.data, true) // the package's user, where there is one
	if owner == nil {
		t.Fatal("the directory has no owner")
	}
	m.run(cli.ExitOK, "init", "--data", m.data, "--node", "n1")
	for _, name := range []string{"", "identity.json", "raft", "tls"} {
		info, err := os.Stat(filepath.Join(m.data, name))
		if err != nil {
			t.Fatal(err)
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); !ok || int(stat.Uid) != owner.UID || int(stat.Gid) != owner.GID {
			t.Errorf("%s belongs to %d", name, stat.Uid)
		}
	}
	for _, args := range [][]string{{"server"}, {"server", "--data", m.data}, {"server", "--config", m.config}} {
		if out := m.run(cli.ExitUsage, args...); !strings.Contains(out, "but you are running as root") {
			t.Errorf("%v prints %s", args, out)
		}
	}
}
