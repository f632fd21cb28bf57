// Package scripts_test runs scripts/setup on simulated machines with missing dependencies. PATH contains fake programs,
// including an apt-get that records its arguments.
package scripts_test

import (
	"flag"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/base/testtier"
)

// TestMain makes the test binary act as dockerd when it is invoked by that name.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "dockerd" {
		os.Exit(dockerd(os.Args[1:]))
	}
	os.Exit(m.Run())
}

// dockerd responds to pings on the given socket until it is killed. If KONTIKI_TEST_DRIVER is set, it supports only
// that storage driver.
func dockerd(args []string) int {
	flags := flag.NewFlagSet("dockerd", flag.ContinueOnError)
	host, pidfile := flags.String("host", "", ""), flags.String("pidfile", "", "")
	driver := flags.String("storage-driver", "", "")
	for _, name := range []string{"config-file", "data-root", "exec-root", "bridge", "iptables", "ip6tables"} {
		flags.String(name, "", "")
	}
	if flags.Parse(args) != nil || *driver != os.Getenv("KONTIKI_TEST_DRIVER") {
		return 1
	}
	if pid, err := os.ReadFile(*pidfile); err == nil {
		if _, err := os.Stat("/proc/" + string(pid)); err == nil {
			return 1 // like the real dockerd, which assumes that it is already running
		}
	}
	_ = os.Remove(strings.TrimPrefix(*host, "unix://")) // left behind by a killed daemon
	l, err := net.Listen("unix", strings.TrimPrefix(*host, "unix://"))
	if err != nil || os.WriteFile(*pidfile, []byte(strconv.Itoa(os.Getpid())), 0o600) != nil {
		return 1
	}
	return map[bool]int{true: 1}[http.Serve(l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})) != nil]
}

// machine is a simulated machine with the usual programs and some extra ones.
type machine struct {
	bin, asked, state string
	env               []string
}

// usual lists programs that every Debian system has.
var usual = []string{"bash", "cat", "dirname", "grep", "ls", "mkdir", "rm", "sed", "sleep", "sort", "tail"}

// packages is a script that installs the programs of the named packages.
const packages = `
for name; do
	case $name in
	gcc) ln -sf /bin/true "$BIN/gcc" ;;
	git) printf '#!/bin/sh\necho "$BIN"\n' >"$BIN/git"; chmod +x "$BIN/git"; ln -sf /bin/true "$BIN/git-http-backend" ;;
	curl) printf '#!/bin/sh\ncase "$*" in *"$KONTIKI_SETUP_DIR"*) exec "$CURL" "$@" ;; esac\nexit 7\n' >"$BIN/curl"; chmod +x "$BIN/curl" ;;
	docker.io) ln -sf "$SELF" "$BIN/dockerd" ;;
	nftables) ln -sf /bin/true "$BIN/nft" ;;
	iproute2) printf '#!/bin/sh\necho "ip $*" >>"$ASKED"\n[ "$2" != show ]\n' >"$BIN/ip"; chmod +x "$BIN/ip" ;;
	esac
done
`

func newMachine(t *testing.T, uid string, has ...string) *machine {
	t.Helper()
	testtier.Slow(t)
	dir, err := os.MkdirTemp("/var/tmp", "kontiki-setup-") // the path of a socket has to be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	m := &machine{bin: filepath.Join(dir, "bin"), asked: filepath.Join(dir, "asked"), state: filepath.Join(dir, "state")}
	if err := os.Mkdir(m.bin, 0o755); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	curl, err := exec.LookPath("curl")
	if err != nil {
		t.Fatal("this test needs curl, which scripts/setup docker installs")
	}
	for _, name := range usual {
		path, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(path, filepath.Join(m.bin, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	m.write(t, "id", "echo "+uid)
	m.write(t, "packages", packages)
	m.env = []string{"PATH=" + m.bin, "BIN=" + m.bin, "ASKED=" + m.asked, "SELF=" + self, "CURL=" + curl, "KONTIKI_SETUP_DIR=" + m.state}
	if len(has) > 0 {
		cmd := exec.CommandContext(t.Context(), filepath.Join(m.bin, "packages"), has...)
		cmd.Env = append(m.env, "PATH="+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	return m
}

func (m *machine) write(t *testing.T, name, script string) {
	t.Helper()
	// The path may be a symlink to the host's own program, which writing through it would overwrite.
	if err := os.Remove(filepath.Join(m.bin, name)); err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(m.bin, name), []byte("#!/bin/bash\n"+script+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
}

// debian adds a fake apt-get to the machine.
func (m *machine) debian(t *testing.T) *machine {
	t.Helper()
	m.write(t, "apt-get", `echo "apt-get $*" >>"$ASKED"; PATH=/usr/bin:/bin "$BIN/packages" "$@"`)
	return m
}

// setup runs the script and returns its standard output, its standard error, and whether it succeeded.
func (m *machine) setup(t *testing.T, parts ...string) (out, said string, ok bool) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "./setup", parts...)
	cmd.Env = m.env
	var problems strings.Builder
	cmd.Stderr = &problems
	b, err := cmd.Output()
	return string(b), problems.String(), err == nil
}

// ordered returns the apt-get and ip invocations since the last call.
func (m *machine) ordered(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(m.asked)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	_ = os.Remove(m.asked) // the file may not exist
	return string(b)
}

func TestMissingToolsAreInstalledOnce(t *testing.T) {
	for part, asked := range map[string][]string{"compiler": {"gcc libc6-dev"}, "git": {"git"}, "engines": {"docker.io iptables iproute2", "nftables"}} {
		t.Run(part, func(t *testing.T) {
			m := newMachine(t, "0").debian(t)
			_, said, ok := m.setup(t, part)
			const install = "\napt-get install -y -qq --no-install-recommends "
			want := "apt-get update -qq" + install + strings.Join(asked, install) + "\n"
			if got := m.ordered(t); !ok || got != want || !strings.Contains(said, "installing "+strings.Join(asked, "\nsetup: installing ")) {
				t.Errorf("asked for\n%swant\n%ssaid %s", got, want, said)
			}
			if _, said, ok := m.setup(t, part); !ok || m.ordered(t) != "" || said != "" {
				t.Errorf("the second time it says %s", said)
			}
		})
	}
}

func TestSetupListsPackagesWhenItCannotInstall(t *testing.T) {
	for name, tt := range map[string]struct {
		machine *machine
		says    string
	}{
		"not Debian": {newMachine(t, "0"), "git with its http-backend is missing: install it with your system's packages (Debian calls them: git)"},
		"not root":   {newMachine(t, "1000").debian(t), "run 'sudo apt-get install git', or this script as root"},
	} {
		t.Run(name, func(t *testing.T) {
			_, said, ok := tt.machine.setup(t, "git")
			if ok || !strings.Contains(said, tt.says) || tt.machine.ordered(t) != "" {
				t.Errorf("it succeeds: %v, says %s", ok, said)
			}
		})
	}
	m := newMachine(t, "1000", "curl").debian(t)
	if _, said, ok := m.setup(t, "docker"); ok || !strings.Contains(said, "start one and set DOCKER_HOST") {
		t.Errorf("without root it says %s", said)
	}
	if _, said, ok := m.setup(t, "podman"); ok || !strings.Contains(said, "unknown part 'podman'") {
		t.Errorf("it says %s", said)
	}
}

func TestAPrivateEngineIsInstalledStartedFoundAndStopped(t *testing.T) {
	for _, driver := range []string{"", "vfs"} {
		t.Run("driver "+driver, func(t *testing.T) {
			m := newMachine(t, "0").debian(t)
			m.env = append(m.env, "KONTIKI_TEST_DRIVER="+driver)
			defer m.setup(t, "stop")
			if out, _, ok := m.setup(t, "look"); !ok || out != "" || m.ordered(t) != "" {
				t.Errorf("where there is none, look finds %q", out)
			}
			socket := "unix://" + filepath.Join(m.state, "docker.sock")
			out, said, ok := m.setup(t, "docker")
			if !ok || out != "export DOCKER_HOST='"+socket+"'\n" {
				t.Fatalf("it prints %q and says %s", out, said)
			}
			asked := m.ordered(t)
			for _, want := range []string{"install -y -qq --no-install-recommends curl ca-certificates", "docker.io iptables iproute2", "ip link add kontiki-dev0", "ip link set kontiki-dev0 up"} {
				if !strings.Contains(asked, want) {
					t.Errorf("%q is not in\n%s", want, asked)
				}
			}
			for _, part := range []string{"docker", "look"} {
				if again, _, ok := m.setup(t, part); !ok || again != out || m.ordered(t) != "" {
					t.Errorf("%s, once it runs, prints %q", part, again)
				}
			}
			if _, said, ok := m.setup(t, "stop"); !ok || !strings.Contains(said, "stopped the private Docker engine") || !strings.Contains(m.ordered(t), "ip link del kontiki-dev0") {
				t.Errorf("stop says %s", said)
			}
			if _, said, _ := m.setup(t, "stop"); !strings.Contains(said, "no private Docker engine runs") {
				t.Errorf("stop says %s", said)
			}
		})
	}
}

// If DOCKER_HOST names an engine, the tests use that engine.
func TestTheEngineOfDockerHostIsUsed(t *testing.T) {
	m := newMachine(t, "0", "curl", "docker.io", "iproute2", "nftables")
	if err := os.MkdirAll(m.state, 0o755); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(m.state, "mine.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	m.env = append(m.env, "DOCKER_HOST=unix://"+socket)
	if out, said, ok := m.setup(t, "docker"); !ok || out != "export DOCKER_HOST='unix://"+socket+"'\n" {
		t.Errorf("it prints %q and says %s", out, said)
	}
}

// A killed engine leaves its PID file behind, and another process may have reused the PID.
func TestAPrivateEngineIsStartedAfterItWasKilled(t *testing.T) {
	m := newMachine(t, "0", "curl", "docker.io", "iproute2", "nftables")
	defer m.setup(t, "stop")
	out, said, ok := m.setup(t, "docker")
	if !ok {
		t.Fatal(said)
	}
	file := filepath.Join(m.state, "docker.pid")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(string(text))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(strconv.Itoa(os.Getpid())), 0o600); err != nil {
		t.Fatal(err)
	}
	if again, said, ok := m.setup(t, "docker"); !ok || again != out || !strings.Contains(said, "starting a private Docker engine") {
		t.Errorf("it prints %q and says %s", again, said)
	}
}

// Engines from newer Debian releases are downloaded once, next to the installed one. If the package mirror lacks one,
// that is reported and retried on the next run.
func TestNewerEnginesAreFetchedOnce(t *testing.T) {
	m := newMachine(t, "0")
	m.write(t, "apt-get", `echo "apt-get $*" >>"$ASKED"
case "$*" in
*trixie*download*) exit 100 ;;
*download*) echo >engine.deb ;;
esac`)
	m.write(t, "dpkg", `case "$3" in "$KONTIKI_SETUP_DIR"/*) ;; *) exit 1 ;; esac # never into the machine that runs the test
mkdir -p "$3/usr/sbin" && ln -sf /bin/true "$3/usr/sbin/dockerd" && ln -sf /bin/true "$3/usr/sbin/containerd"`)
	for _, name := range []string{"ln", "mv"} {
		path, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(path, filepath.Join(m.bin, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for round := range 2 {
		out, said, ok := m.setup(t, "newer")
		if !ok || out != "export KONTIKI_ENGINES='"+m.state+"/engines'\n" || !strings.Contains(said, "the Docker engine of Debian trixie is unavailable") {
			t.Fatalf("it prints %s and says %s", out, said)
		}
		if _, err := os.Stat(filepath.Join(m.state, "engines/forky/usr/sbin/dockerd")); err != nil {
			t.Error(err)
		}
		if fetched := strings.Contains(m.ordered(t), "forky"); fetched != (round == 0) {
			t.Errorf("round %d fetches it: %v", round, fetched)
		}
	}
	if out, said, ok := newMachine(t, "1000").setup(t, "newer"); !ok || out != "" || !strings.Contains(said, "requires root") {
		t.Errorf("without root it prints %s and says %s", out, said)
	}
}

// nginx and Caddy are unpacked instead of installed, because their packages would start servers. The clients are installed.
func TestWebServersAreOnlyUnpacked(t *testing.T) {
	m := newMachine(t, "0")
	m.write(t, "apt-get", `echo "apt-get $*" >>"$ASKED"
case "$*" in
*install*wrk*) printf '#!/bin/sh\n' >"$BIN/wrk"; chmod +x "$BIN/wrk" ;;
*install*nghttp2-client*) printf '#!/bin/sh\n' >"$BIN/h2load"; chmod +x "$BIN/h2load" ;;
*download*nginx*) echo >nginx_1.deb ;;
*download*caddy*) echo >caddy_1.deb ;;
esac`)
	m.write(t, "chmod", `PATH=/usr/bin:/bin exec chmod "$@"`)
	m.write(t, "dpkg", `mkdir -p "$3/usr/sbin" "$3/usr/bin" && for p in sbin/nginx bin/caddy; do printf '#!/bin/sh\n' >"$3/usr/$p" && chmod +x "$3/usr/$p"; done`)
	for round := range 2 {
		out, said, ok := m.setup(t, "web")
		if !ok || out != "export KONTIKI_NGINX='"+m.state+"/nginx/usr/sbin/nginx'\nexport KONTIKI_CADDY='"+m.state+"/caddy/usr/bin/caddy'\n" {
			t.Fatalf("it prints %s and says %s", out, said)
		}
		if asked := m.ordered(t); strings.Contains(asked, "download") != (round == 0) || strings.Contains(asked, "install -y -qq --no-install-recommends nginx") {
			t.Errorf("round %d asks for %s", round, asked)
		}
	}
}

// Prometheus is unpacked instead of installed, because the tests need only promtool.
func TestPromtoolIsOnlyUnpacked(t *testing.T) {
	m := newMachine(t, "0")
	m.write(t, "apt-get", `echo "apt-get $*" >>"$ASKED"
case "$*" in *download*prometheus*) echo >prometheus_1.deb ;; esac`)
	m.write(t, "chmod", `PATH=/usr/bin:/bin exec chmod "$@"`)
	m.write(t, "dpkg", `mkdir -p "$3/usr/bin" && printf '#!/bin/sh\n' >"$3/usr/bin/promtool" && chmod +x "$3/usr/bin/promtool"`)
	for round := range 2 {
		out, said, ok := m.setup(t, "prometheus")
		if !ok || out != "export KONTIKI_PROMTOOL='"+m.state+"/prometheus/usr/bin/promtool'\n" {
			t.Fatalf("it prints %s and says %s", out, said)
		}
		if asked := m.ordered(t); strings.Contains(asked, "download") != (round == 0) || strings.Contains(asked, "install") {
			t.Errorf("round %d asks for %s", round, asked)
		}
	}
}

func TestHAProxyIsOnlyUnpacked(t *testing.T) {
	m := newMachine(t, "0")
	m.write(t, "apt-get", `echo "apt-get $*" >>"$ASKED"
case "$*" in *download*haproxy*) echo >haproxy_1.deb ;; esac`)
	m.write(t, "apt-cache", `printf 'haproxy\n  Depends: liblua5.3-0\n  Depends: adduser\n'`)
	m.write(t, "chmod", `PATH=/usr/bin:/bin exec chmod "$@"`)
	m.write(t, "dpkg", `mkdir -p "$3/usr/sbin" && printf '#!/bin/sh\n' >"$3/usr/sbin/haproxy" && chmod +x "$3/usr/sbin/haproxy"`)
	for round := range 2 {
		out, said, ok := m.setup(t, "haproxy")
		if !ok || out != "export KONTIKI_HAPROXY='"+m.state+"/haproxy/usr/sbin/haproxy'\n" {
			t.Fatalf("stdout: %s, stderr: %s", out, said)
		}
		asked := m.ordered(t)
		if strings.Contains(asked, "--no-upgrade liblua5.3-0\n") != (round == 0) || strings.Count(asked, "apt-get install") > 1 {
			t.Errorf("round %d runs %s", round, asked)
		}
	}
}

// QEMU is unpacked too, from whichever of two packages contains it.
func TestTheEmulatorIsOnlyUnpacked(t *testing.T) {
	for program, packages := range map[string]int{"qemu-user-static/usr/bin/qemu-aarch64-static": 1, "qemu-user/usr/bin/qemu-aarch64": 2} {
		m := newMachine(t, "0")
		m.write(t, "apt-get", `echo "apt-get $*" >>"$ASKED"
for last; do :; done
case "$*" in *download*) echo >"${last}_1.deb" ;; esac`)
		m.write(t, "chmod", `PATH=/usr/bin:/bin exec chmod "$@"`)
		m.write(t, "dpkg", `case "$2" in "`+strings.Split(program, "/")[0]+`"_*) ;; *) exit ;; esac
mkdir -p usr/bin && printf '#!/bin/sh\n' >usr/bin/`+filepath.Base(program)+` && chmod +x usr/bin/`+filepath.Base(program))
		for round := range 2 {
			out, said, ok := m.setup(t, "emulator")
			if !ok || out != "export KONTIKI_EMULATOR='"+m.state+"/"+program+"'\n" {
				t.Fatalf("it prints %s and says %s", out, said)
			}
			if asked := m.ordered(t); strings.Count(asked, "download") != packages*(1-round) || strings.Contains(asked, "install") {
				t.Errorf("round %d asks for %s", round, asked)
			}
		}
	}
}

// The Debian root file system is created once. Leftovers from an interrupted run are not mistaken for it.
func TestDebianTreeIsCreatedOnce(t *testing.T) {
	m := newMachine(t, "0").debian(t)
	m.write(t, "mmdebstrap", `echo "mmdebstrap $*" >>"$ASKED"
for last; do file=$target target=$last; done
echo files >"$file"; exit "$(cat "$BIN/fails")"`)
	if err := os.Symlink("/bin/mv", filepath.Join(m.bin, "mv")); err != nil {
		t.Fatal(err)
	}
	for _, fails := range []string{"1", "0", "0"} {
		if err := os.WriteFile(filepath.Join(m.bin, "fails"), []byte(fails), 0o600); err != nil {
			t.Fatal(err)
		}
		out, said, ok := m.setup(t, "debian")
		if ok != (fails == "0") || ok && out != "export KONTIKI_DEBIAN='"+m.state+"/debian-bookworm-sshd.tar'\n" {
			t.Fatalf("it succeeds: %v, prints %s and says %s", ok, out, said)
		}
	}
	if asked := m.ordered(t); strings.Count(asked, "mmdebstrap ") != 2 {
		t.Errorf("it is made by\n%s", asked)
	}
	if out, said, ok := newMachine(t, "1000").setup(t, "debian"); !ok || out != "" || !strings.Contains(said, "requires root") {
		t.Errorf("without root it prints %s and says %s", out, said)
	}
}
