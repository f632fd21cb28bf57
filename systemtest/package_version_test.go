package systemtest

import (
	"os/exec"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
)

func TestPackageVersionsSortInReleaseOrder(t *testing.T) {
	testtier.Slow(t)
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Fatalf("this test requires dpkg: %v", err)
	}
	previous := "0"
	for _, described := range []string{"1a2b3c4-dirty", "v1.0.0-alpha.2", "v1.0.0-beta-1", "v1.0.0-rc1", "v1.0.0-rc1-3-g1a2b3c4", "v1.0.0-rc2", "v1.0.0",
		"v1.0.0-3-g1a2b3c4", "v1.0.0-12-g0a2b3c4-dirty", "v1.0.1-0.1", "v1.0.1", "v1.0.1-dirty"} {
		out, err := exec.Command("../packaging/version", described, "1700000000").Output()
		version := strings.TrimSpace(string(out))
		if err != nil || exec.Command("dpkg", "--compare-versions", previous, "lt", version).Run() != nil {
			t.Errorf("%s is packaged as %s, which does not sort after %s: %v", described, version, previous, err)
		}
		previous = version
	}
}
