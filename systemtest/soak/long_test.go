//go:build soak

package soak

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/systemtest/harness"
)

var (
	duration = flag.Duration("duration", 10*time.Minute, "start no step after this time")
	seed     = flag.Uint64("seed", 0, "the seed; 0 for a random one")
	favor    = flag.String("favor", "", "comma-separated names of operations to run more often")
	only     = flag.String("applications", strings.Join([]string{shop, wiki, notes, bank}, ","), "comma-separated names of the applications")
	hold     = flag.Duration("hold", 0, "keep the cluster running for this long after a failure")
)

// optionsEnv passes the flags to the process that runs the test in its namespace.
const optionsEnv = "KONTIKI_SOAK_OPTIONS"

// TestSoak runs all applications. Its faults end before a node is away, before it is lost, or after its lease has expired.
func TestSoak(t *testing.T) {
	if os.Getenv(optionsEnv) == "" {
		for *seed == 0 {
			*seed = rand.Uint64N(1_000_000)
		}
		t.Setenv(optionsEnv, fmt.Sprintf("%d %d %d %q %q", *seed, *duration, *hold, *favor, *only))
	}
	if !harness.InNamespace(t) {
		return
	}
	o := options{disks: true, faultLengths: []time.Duration{time.Second, 8 * time.Second, 8 * time.Second, 20 * time.Second, 40 * time.Second, 90 * time.Second}}
	_, err := fmt.Sscanf(os.Getenv(optionsEnv), "%d %d %d %q %q", &o.seed, &o.duration, &o.hold, favor, only)
	check(t, err)
	o.favored, o.names = strings.Split(*favor, ","), strings.Split(*only, ",")
	t.Logf("repeat with: make soak SEED=%d DURATION=%s", o.seed, o.duration)
	soak(t, o)
}
