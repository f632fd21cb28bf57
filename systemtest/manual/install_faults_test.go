//go:build faults

package manual

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A second machine joins with only the token, which contains the first machine's address.
func TestPackagedNodesMakeACluster(t *testing.T) {
	t.Parallel()
	one, two := installed(t, "n1"), installed(t, "n2")
	one.Run(t, "kontiki init; systemctl start kontiki")
	harness.AwaitMachineReady(t, one)
	token := strings.TrimSpace(one.Run(t, "kontiki token join 2>/dev/null"))
	harness.WantText(t, two.Run(t, "echo "+token+" | kontiki join --token-file - https://"+one.Address+":7400 2>&1; systemctl start kontiki"), "next: systemctl start kontiki")
	harness.AwaitMachineReady(t, two)
	harness.WantText(t, one.Run(t, "kontiki peers"), two.Address+":7400")
}

// If a package's binary fails to serve, the previous binary stays in service. This is reported until another package is
// installed.
func TestUnusablePackageIsSkipped(t *testing.T) {
	t.Parallel()
	m := installed(t, "n1")
	m.Run(t, "kontiki init; systemctl start kontiki; sha256sum /usr/bin/kontiki > sum")
	harness.AwaitMachineReady(t, m)
	good := "cp kontiki.deb good.deb; "
	m.Run(t, good+`dpkg-deb -R kontiki.deb next; sed -i 's/raft\.db/rift.db/g' next/usr/bin/kontiki; dpkg-deb -Znone -b next kontiki.deb`)
	out, code := m.Try(t, "dpkg -i kontiki.deb 2>&1")
	if code == 0 {
		t.Errorf("it is installed:\n%s", out)
	}
	harness.WantText(t, out, "restored the previous binary")
	harness.AwaitMachineReady(t, m)
	m.Run(t, "sha256sum -c sum")
	if out, code := m.Try(t, "dpkg --configure kontiki 2>&1"); code == 0 || !strings.Contains(out, "reinstall the package") {
		t.Errorf("it is configured:\n%s", out)
	}
	m.Run(t, "dpkg -i good.deb")
	harness.AwaitMachineReady(t, m)
}

// The Vagrantfile's provisioning script creates a cluster on clean machines, and gives the service user access to
// Docker.
func TestProvisionedMachinesMakeACluster(t *testing.T) {
	t.Parallel()
	deb, err := debianPackage()
	if err != nil {
		t.Fatal(err)
	}
	provisioned := func(name, token, cluster string) *dockertest.Machine {
		m := dockertest.NewMachine(t, name)
		m.Copy(t, "../../packaging", "/vagrant/packaging")
		if out, code := m.Try(t, "sh /vagrant/packaging/provision "+m.Address+" 2>&1"); code == 0 || !strings.Contains(out, "make package") {
			t.Errorf("without a package it ends with %d and says %s", code, out)
		}
		m.Copy(t, deb, "/vagrant/bin/"+filepath.Base(deb))
		m.Run(t, "echo '"+token+"' | sh /vagrant/packaging/provision "+m.Address+" "+cluster)
		return m
	}
	one := provisioned("n1", "", "")
	two := provisioned("n2", one.Run(t, "kontiki token join 2>/dev/null"), "https://"+one.Address+":7400")
	two.Run(t, "sh /vagrant/packaging/provision "+two.Address) // running it again must work
	harness.WantText(t, one.Run(t, `mkdir app; cp /usr/bin/kontiki app; cd app; echo ahoy > index.html
printf '%s\n' 'FROM scratch' 'COPY . /' 'USER 65534' 'EXPOSE 8080' 'ENTRYPOINT ["/kontiki", "serve", "--root", "/", "--listen", ":8080"]' > Dockerfile
kontiki deploy . --project app; kontiki peers; curl -fsH 'Host: app.kontiki.localhost' http://127.0.0.1:7480/`), "ahoy", two.Address+":7400")
}

// emulated returns a wrapper that runs an arm64 program on any CPU.
func emulated(t *testing.T, program string) string {
	t.Helper()
	emulator := os.Getenv("KONTIKI_EMULATOR")
	if emulator == "" {
		t.Fatal(`KONTIKI_EMULATOR is not set: eval "$(scripts/setup emulator)"`)
	}
	path := filepath.Join(harness.RunDir(t), "kontiki")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nexec '"+emulator+"' '"+program+"' \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// One command builds a self-contained binary from a Git URL, and the build is reproducible. The README's steps work
// with the arm64 package.
func TestInstalledFromItsSource(t *testing.T) {
	t.Parallel()
	dir := harness.RunDir(t)
	home, empty := filepath.Join(dir, "home"), filepath.Join(dir, "empty")
	sh := func(script string) {
		t.Helper()
		c := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", script)
		c.Dir, c.Env = dir, append(os.Environ(), "PREFIX="+home+"/.local")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	here, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	sh("git clone -q --bare '" + here + "' kontiki.git; git clone -q kontiki.git kontiki && make -C kontiki install PREFIX=$PREFIX; make -C kontiki package")
	sh("git clone -q kontiki.git other/place; make -C other/place package; for file in kontiki/bin/kontiki_*; do cmp $file other/place/bin/${file##*/}; done; test $(ls kontiki/bin/kontiki_* | wc -l) = 7")
	sh("dpkg-deb -x kontiki/bin/kontiki_*_arm64.deb arm64")
	followReadme(t, emulated(t, filepath.Join(dir, "arm64/usr/bin/kontiki")))
	sh("rm -rf kontiki other arm64; mkdir empty; chmod 711 .; chown -R 65534:65534 home empty")

	c := exec.CommandContext(t.Context(), filepath.Join(home, ".local/bin/kontiki"), "demo")
	c.Dir, c.Env = empty, []string{"HOME=" + home, "PATH=/usr/bin:/bin", "TMPDIR=" + empty}
	c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Run(); err != nil {
		t.Errorf("the demo as an ordinary user: %v\n%s", err, &out)
	}
	if page, err := os.ReadFile(filepath.Join(home, ".local/share/man/man1/kontiki-deploy.1")); err != nil || !bytes.Contains(page, []byte("kontiki deploy")) {
		t.Errorf("its manual: %v", err)
	}
}
