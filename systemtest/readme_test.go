package systemtest

import (
	"path/filepath"
	"testing"
)

// The README's first screen takes a new user from the repository to a site that is served.
func TestReadme(t *testing.T) {
	t.Parallel()
	kontiki, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	followReadme(t, kontiki)
}

// followReadme does what that screen says, with the kontiki that is given in place of one that it builds.
func followReadme(t *testing.T, kontiki string) {
	t.Helper()
	source, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	first := freePorts(t)
	s := typed{text: pageBlocks(t, "../README.md", "") + "kill $(jobs -p) && wait\n"}
	s.replace(t, "&& make ", "&& install -D "+kontiki+" kontiki/bin/kontiki && make ") // which make install takes where there is no Go
	s.replace(t, "server --dev", "server --dev --cluster-addr "+first.cluster+" --api-addr "+first.api+" --ingress-addr "+first.ingress)
	s.replace(t, ":7480", port(first.ingress))
	has(t, s.run(t, runDir(t), "URL="+source, "PATH=/usr/sbin:/usr/bin:/sbin:/bin"), "Deployed #1 in ", "(1/1 replicas)", "\n<h1>Hello</h1>\n")
}
