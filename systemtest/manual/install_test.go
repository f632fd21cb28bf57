package manual

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/testtier"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// debianPackage builds the Debian package of the binary under test for this architecture, once per run, and returns its
// path.
var debianPackage = sync.OnceValues(func() (string, error) {
	kontiki, err := harness.Binary()
	if err != nil {
		return "", err
	}
	arch, err := exec.Command("dpkg", "--print-architecture").Output()
	if err != nil {
		return "", fmt.Errorf("ask dpkg for the architecture: %w", err)
	}
	out, err := harness.NewRunDir()
	if err != nil {
		return "", err
	}
	name := strings.TrimSpace(string(arch))
	if err := os.MkdirAll(filepath.Join(out, "package", name), 0o755); err != nil {
		return "", err
	}
	if said, err := exec.Command("cp", kontiki, filepath.Join(out, "package", name, "kontiki")).CombinedOutput(); err != nil {
		return "", fmt.Errorf("copy the binary: %w: %s", err, said)
	}
	if said, err := exec.Command("../../packaging/package", "v1.0.0", kontiki, out, name).CombinedOutput(); err != nil {
		return "", fmt.Errorf("make the package: %w: %s", err, said)
	}
	return filepath.Join(out, "kontiki_1.0.0_"+name+".deb"), nil
})

// The same binary produces identical packages at any time and in any directory.
func TestSystemPackagesAreReproducible(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	kontiki, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	var made [2][]byte
	for i := range made {
		out := harness.RunDir(t)
		at := filepath.Join(out, "package", "arm64", "kontiki")
		if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(at, []byte("a binary"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(at, time.Time{}, time.Unix(int64(i+1)*1e9, 0)); err != nil {
			t.Fatal(err)
		}
		if said, err := exec.Command("../../packaging/package", "v1.0.0", kontiki, out, "arm64").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
		for _, name := range []string{"kontiki_1.0.0_arm64.deb", "kontiki_1.0.0_linux_arm64.tar.gz"} {
			b, err := os.ReadFile(filepath.Join(out, name))
			if err != nil {
				t.Fatal(err)
			}
			made[i] = append(made[i], b...)
		}
	}
	if !bytes.Equal(made[0], made[1]) {
		t.Error("two builds differ")
	}
}

// installed returns a machine with the package installed and a user with sudo rights.
func installed(t testing.TB, name string) *dockertest.Machine {
	t.Helper()
	testtier.Slow(t)
	deb, err := debianPackage()
	if err != nil {
		t.Fatal(err)
	}
	m := dockertest.NewMachine(t, name)
	m.Copy(t, deb, "/root/kontiki.deb")
	m.Run(t, "useradd -m admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin; dpkg -i kontiki.deb")
	return m
}

// nextVersion repacks the machine's package as a later version, with a different but equivalent binary.
func nextVersion(t testing.TB, m *dockertest.Machine) {
	t.Helper()
	m.Run(t, `dpkg-deb -R kontiki.deb next; echo >> next/usr/bin/kontiki; sed -i 's/^Version: .*/Version: 1:1.0.1/' next/DEBIAN/control
dpkg-deb -Znone -b next kontiki.deb; rm -r next`)
}

// startsNothing checks that starting the systemd unit before a node is initialized explains the problem. The unit must
// not stay in the failed state after installation, after that start, or after a reboot.
func startsNothing(t testing.TB, m *dockertest.Machine) {
	t.Helper()
	const calm = `timeout 60 sh -c 'until [ "$(systemctl show -P ActiveState kontiki)" = inactive ]; do sleep 0.1; done'
systemctl is-enabled kontiki; test "$(systemctl is-system-running)" = running`
	m.Run(t, calm)
	for range 2 {
		out, code := m.Try(t, "systemctl start kontiki 2>&1")
		if code != 1 || !strings.Contains(out, "systemctl status kontiki") {
			t.Errorf("it ends with %d and says %s", code, out)
		}
		// systemctl status omits what the condition prints before systemd has recorded the start, but shows its arguments.
		const status, hint = "systemctl status kontiki || test $? = 3", "only after kontiki init"
		harness.WantText(t, m.Run(t, status), hint)
		harness.WantText(t, m.Run(t, "journalctl --sync; journalctl -eu kontiki"), "This machine has no node yet. Next: kontiki init")
		m.Run(t, calm)
		harness.WantText(t, m.Run(t, status), hint)
	}
	m.Restart(t)
	m.Run(t, calm)
}

// The README's three commands fully install the package. An upgrade restarts the node without a failed request,
// removing the package keeps its data, and purging it reports what is left.
func TestSystemPackageOnCleanDebian(t *testing.T) {
	t.Parallel()
	m := installed(t, "n1")
	harness.WantText(t, m.Run(t, "dpkg-query -W kontiki"), "\t1:1.0.0")
	startsNothing(t, m)
	if out, code := m.Try(t, "su - admin -c 'kontiki init' 2>&1"); code != 2 || !strings.Contains(out, "next: sudo kontiki init") {
		t.Errorf("without sudo it ends with %d and says %s", code, out)
	}
	m.Run(t, "cp kontiki.deb /home/admin/kontiki_1.0.0_amd64.deb")
	harness.WantText(t, m.Run(t, asAdmin(harness.PageBlocks(t, "../../README.md", "server"))), "next: systemctl start kontiki", "/home/admin/.config/kontiki/context.yaml", m.Address+":7400")
	m.Run(t, `sed -i 's/^#ingress/ingress/' /etc/kontiki/kontiki.yaml; systemctl restart kontiki`)
	harness.AwaitMachineReady(t, m)
	m.Run(t, "su - admin -c 'mkdir site; echo ahoy > site/index.html; kontiki deploy site --project hello'")
	const site = "curl -fsH 'Host: hello.kontiki.localhost' http://127.0.0.1/; "
	harness.WantText(t, m.Run(t, site+`stat -c %U /proc/$(systemctl show -P MainPID kontiki)`), "ahoy", "kontiki")

	nextVersion(t, m)
	load := harness.StartRequests(t, "hello", []string{m.Address + ":80"}, http.MethodGet)
	out := m.Run(t, "before=$(systemctl show -P MainPID kontiki); dpkg -i kontiki.deb 2>&1; test $before != $(systemctl show -P MainPID kontiki); "+site)
	harness.WantText(t, out, "ahoy", "is ready and runs kontiki")
	load.Finish(t)

	m.Run(t, "dpkg -r kontiki; ! test -e /usr/bin/kontiki; test -e /var/lib/kontiki/identity.json; dpkg -i kontiki.deb; systemctl start kontiki")
	harness.AwaitMachineReady(t, m)
	harness.WantText(t, m.Run(t, site), "ahoy")

	out = m.Run(t, "dpkg -P kontiki </dev/null; test -e /var/lib/kontiki/identity.json; ! test -e /etc/kontiki; ! systemctl status kontiki")
	harness.WantText(t, out, "rm -r /var/lib/kontiki", "kontiki peers remove n1", "userdel kontiki")
	m.Run(t, "rm -r /var/lib/kontiki; userdel kontiki; ! find / -xdev -path /proc -prune -o -name '*kontiki*' -print | grep -v -e /root/ -e /home/ -e /var/log")
}
