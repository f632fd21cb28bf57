//go:build faults

package manual

import (
	"strings"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The commands for a setup by hand create a three-node cluster and restore its backup on a fourth machine.
func TestSetupByHand(t *testing.T) {
	t.Parallel()
	const page, userFile = "../../docs/operations/install.md", "/home/admin/"
	first := machineOf(t, "n1")
	here := func(commands string) string { return asAdmin(strings.ReplaceAll(commands, "10.0.0.1", first.Address)) }
	every := harness.PageBlocks(t, page, "every")
	begin, rest, found := strings.Cut(harness.PageBlocks(t, page, "first"), "kontiki token join > token\n")
	if !found {
		t.Fatal("the page makes no join token any more")
	}
	first.Run(t, here(every+begin))
	for _, name := range []string{"n2", "n3"} {
		token := first.Run(t, here("kontiki token join 2> /dev/null"))
		m := machineOf(t, name)
		m.Run(t, "echo '"+strings.TrimSpace(token)+"' > "+userFile+"token")
		m.Run(t, here(every+harness.PageBlocks(t, page, "other")))
		harness.AwaitMachineReady(t, m)
	}
	out := first.Run(t, here(rest+"kontiki peers; base64 -w0 cluster.age > encoded"))
	harness.WantText(t, out, "shop.example.org", "(3/3 replicas)", "n2", "n3")

	last := machineOf(t, "n4")
	last.Run(t, "echo "+first.Run(t, "cat "+userFile+"encoded")+" | base64 -d > "+userFile+"cluster.age; echo 'correct horse battery staple' > "+userFile+"passphrase")
	last.Run(t, here(every+harness.PageBlocks(t, page, "new")))
	harness.AwaitMachineReady(t, last)
	harness.WantText(t, last.Run(t, "curl -fsH 'Host: shop.example.org' http://127.0.0.1/"), "<h1>Shop</h1>")
}

// machineOf returns a machine with the package file in the user's home directory, not yet installed.
func machineOf(t *testing.T, name string) *dockertest.Machine {
	t.Helper()
	m := installed(t, name)
	m.Run(t, "dpkg -P kontiki; mv kontiki.deb /home/admin/kontiki_1.0.0_amd64.deb")
	return m
}
