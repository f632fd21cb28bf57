package systemtest

import (
	"path/filepath"
	"testing"

	"kontiki/internal/base/testtier"
)

// The README's quick start takes a new user from the repository to a running site.
func TestReadme(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	kontiki, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	followReadme(t, kontiki)
}

// followReadme runs the README's quick start with the given binary instead of building one.
func followReadme(t *testing.T, kontiki string) {
	t.Helper()
	source, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	first := freePorts(t)
	s := typed{text: pageBlocks(t, "../README.md", "") + "kill $(jobs -p) && wait\n"}
	s.replace(t, "&& make ", "&& install -D "+kontiki+" kontiki/bin/kontiki && make ") // make install uses this binary when Go is not installed
	s.replace(t, "server --dev", "server --dev --cluster-addr "+first.cluster+" --api-addr "+first.api+" --ingress-addr "+first.ingress)
	s.replace(t, ":7480", port(first.ingress))
	has(t, s.run(t, runDir(t), "URL="+source, "PATH=/usr/sbin:/usr/bin:/sbin:/bin"), "Deployed #1 in ", "(1/1 replicas)", "\n<h1>Hello</h1>\n")
}
