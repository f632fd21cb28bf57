package manual

import (
	"path/filepath"
	"testing"

	"kontiki/internal/base/testtier"
	"kontiki/systemtest/harness"
)

// The README's quick start takes a new user from the repository to a running site.
func TestReadme(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	kontiki, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	followReadme(t, kontiki)
}

// followReadme runs the README's quick start with the given binary instead of building one.
func followReadme(t *testing.T, kontiki string) {
	t.Helper()
	source, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	first := harness.FreePorts(t)
	s := harness.Script{Text: harness.PageBlocks(t, "../../README.md", "") + "kill $(jobs -p) && wait\n"}
	s.Replace(t, "&& make ", "&& install -D "+kontiki+" kontiki/bin/kontiki && make ") // make install uses this binary when Go is not installed
	s.Replace(t, "server --dev", "server --dev --cluster-addr "+first.ClusterAddr+" --api-addr "+first.APIAddr+" --ingress-addr "+first.IngressAddr)
	s.Replace(t, ":7480", port(first.IngressAddr))
	harness.WantText(t, s.Run(t, harness.RunDir(t), "URL="+source, "PATH=/usr/sbin:/usr/bin:/sbin:/bin"), "Deployed #1 in ", "(1/1 replicas)", "\n<h1>Hello</h1>\n")
}
