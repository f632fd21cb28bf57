package manual

import (
	"path/filepath"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The installed binary works for an ordinary user in an empty directory. The packaged node is moved by editing its
// configuration file, because a command run as root would write files that the service cannot read.
func TestSystemPackagedNodeChangesAddress(t *testing.T) {
	t.Parallel()
	m := installed(t, "n1")
	m.Run(t, `cat > /home/admin/try <<'END'
set -eu
mkdir empty && cd empty
kontiki server --dev > log 2>&1 & node=$!
until kontiki status > /dev/null 2>&1; do sleep 0.1; done
mkdir site && echo ahoy > site/index.html
test "$(curl -fs $(kontiki deploy site --project hello))" = ahoy
kill $node && wait $node || true
kontiki demo
END
su - admin -c 'timeout 300 bash try'`)

	m.Run(t, "kontiki init && systemctl start kontiki")
	harness.AwaitMachineReady(t, m)
	out, code := m.Try(t, "kontiki server --data /var/lib/kontiki --advertise 10.9.9.9 --api-addr :7410 2>&1")
	if code != 2 {
		t.Errorf("run by root it ends with %d", code)
	}
	harness.WantText(t, out, `add advertise: "10.9.9.9" and api_addr: ":7410" to /etc/kontiki/kontiki.yaml, then run systemctl restart kontiki`)
	m.Run(t, `echo 'api_addr: ":7410"' >> /etc/kontiki/kontiki.yaml; systemctl restart kontiki
timeout 300 sh -c 'until curl -fs http://127.0.0.1:7410/readyz; do sleep 0.1; done'`)
}

// The guide's commands install the tarball as a node that starts at boot.
func TestSystemTarballInstallsService(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	deb, err := debianPackage()
	if err != nil {
		t.Fatal(err)
	}
	tarballs, err := filepath.Glob(filepath.Join(filepath.Dir(deb), "*.tar.gz"))
	if err != nil || len(tarballs) != 1 {
		t.Fatalf("there is %v, %v", tarballs, err)
	}
	m := dockertest.NewMachine(t, "n1")
	m.Copy(t, tarballs[0], "/root/kontiki.tar.gz")
	m.Run(t, "tar -C /usr/local --strip-components=1 -xzf kontiki.tar.gz")
	m.Run(t, strings.ReplaceAll(harness.PageBlocks(t, "../../docs/operations/install.md", "tarball"), "10.0.0.1", m.Address))
	harness.AwaitMachineReady(t, m)
	harness.WantText(t, m.Run(t, "systemctl is-enabled kontiki; kontiki status"), "enabled")
}
