package api

import (
	"slices"
	"strings"
	"time"

	"kontiki/errs"
)

// ProfileKinds are the Go profiles that GET /api/nodes/{id}/profile returns. The first is the default.
var ProfileKinds = []string{"cpu", "heap", "allocs", "goroutine"}

// The default and the longest duration of a CPU profile.
const (
	DefaultProfileDuration = 10 * time.Second
	MaxProfileDuration     = 2 * time.Minute
)

// CheckProfile returns an error unless a profile of that kind and duration can be requested.
func CheckProfile(kind string, d time.Duration) error {
	if !slices.Contains(ProfileKinds, kind) {
		return errs.New(errs.Invalid, "unknown profile kind %q", errs.Clip(kind)).WithField("kind").WithHint("use one of: %s", strings.Join(ProfileKinds, ", "))
	}
	if kind == ProfileKinds[0] && (d < time.Second || d > MaxProfileDuration) {
		return errs.New(errs.Invalid, "invalid profile duration %s", d).WithField("seconds").WithHint("use a duration from 1s to %s", MaxProfileDuration)
	}
	return nil
}
