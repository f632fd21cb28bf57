package manual

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"kontiki/internal/base/buildinfo"
	"kontiki/internal/base/testtier"
	"kontiki/systemtest/released"
)

func TestPackageVersionsSortInReleaseOrder(t *testing.T) {
	testtier.Slow(t)
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Fatalf("this test requires dpkg: %v", err)
	}
	committed := 1700000000 // before the releases, so that the order cannot come from the time
	packaged := func(version string) string {
		committed++
		out, err := exec.Command("../../packaging/version", version, strconv.Itoa(committed)).Output()
		if err != nil {
			t.Fatalf("packaging/version %s: %v", version, err)
		}
		return strings.TrimSpace(string(out))
	}
	// The released packages come first; 0.1.0 had none.
	order := []string{"0.20261224120749+" + released.Second.Commit, "0.20261227074734+" + released.Third.Commit}
	for _, version := range []string{"0.4.0-rc1+1a2b3c4d", "0.4.0", "0.4.0+ffffffff", "0.4.0+00000000.dirty", "0.4.0+1a2b3c4d", "0.4.1+1a2b3c4d",
		"0.10.0+1a2b3c4d", "v1.0.0-alpha.2", "v1.0.0-beta-1", "v1.0.0-rc1", "v1.0.0-rc1-3-g1a2b3c4", "v1.0.0-rc2", "v1.0.0",
		"v1.0.0-3-g1a2b3c4", "v1.0.0-12-g0a2b3c4-dirty", "v1.0.1-0.1", "v1.0.1", "v1.0.1-dirty"} {
		order = append(order, packaged(version))
	}
	for i, version := range order[1:] {
		if out, err := exec.Command("dpkg", "--compare-versions", order[i], "lt", version).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s does not sort before %s: %v %s", order[i], version, err, out)
		}
	}

	number, _, _ := strings.Cut(buildinfo.Version, "+")
	if got, want := packaged("1a2b3c4-dirty"), packaged(number)+"+"; !strings.HasPrefix(got, want) {
		t.Errorf("a version without a number is packaged as %s, want the prefix %s", got, want)
	}
}
