package fsm

import (
	_ "embed"
	"fmt"
	"strings"
	"sync"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Below Level8, Apply must produce exactly the same text as released versions. The text ends up in results, events and the
// state hash, which all nodes of a cluster with mixed versions must agree on. Each line of compat_text.tsv has a format
// string of this package, a tab, and the format that released versions use with the same arguments. To reword a message that
// can occur below Level8, add a line or change its first column. The second column never changes.
//
//go:embed compat_text.tsv
var legacyTable string

var legacyFormats = sync.OnceValue(func() map[string]string {
	formats := map[string]string{}
	for line := range strings.Lines(legacyTable) {
		current, legacy, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		formats[current] = legacy
	}
	return formats
})

// sprintf formats text that is stored in the state, in the wording of the current level.
func (t *tx) sprintf(format string, args ...any) string {
	return fmt.Sprintf(t.wording(format), args...)
}

// wording returns the format that the current level uses in place of format.
func (t *tx) wording(format string) string {
	if legacy, ok := legacyFormats()[format]; ok && !t.has(feature.StandardWording) {
		return legacy
	}
	return format
}

// frozenEventFormat returns the wording of an event at a level that stores events as text.
func (t *tx) frozenEventFormat(code eventCode) string { return t.wording(frozenEventFormats[code]) }

// frozenEventFormats has the wording of events at Level8. It never changes.
var frozenEventFormats = map[eventCode]string{
	eventQueued:               "queued",
	eventQueuedForPush:        "queued for a push to %s",
	eventQueuedForPullRequest: "queued for pull request %s",
	eventQueuedRollback:       "queued as a rollback to deployment %s",
	eventQueuedOperation:      "queued to %s",
	eventImported:             "restored from a backup",
	eventEntered:              "entered %s",
	eventAttemptFailed:        "attempt %s failed: %s",
	eventReassigned:           "reassigned: %s",
	eventTaskLocked:           "waiting: %s; %s",
	eventReady:                "ready on %s",
	eventActive:               "active on %s",
	eventDomainSkipped:        "domain skipped: %s",
	eventReplaced:             "replaced by deployment %s",
	eventReplacedInQueue:      "replaced in the queue by a newer deployment, %s",
	eventFailed:               "failed in %s: %s",
	eventCancelledBy:          "cancelled by %s",
	eventCancelled:            "cancelled: %s",
	eventCancelledWithParent:  "cancelled because the deployment ended: %s",
	eventSkipped:              "skipped: no watched paths changed",
	eventCollected:            "collected: %s",
	eventResumed:              "resumed",
	eventReason:               "%s",
	eventPlaced:               "placed on %s: %s",
	eventWaiting:              "waiting for %s",
	eventRechecking:           "rechecking health before switching traffic",
	eventReadyToRun:           "ready to run on %s",
	eventCompleted:            "completed on %s",
	eventNotStarted:           "not started: the service is stopped",
	eventNotNeeded:            "not needed: the service is unchanged",
	eventServiceStarting:      "starting service %s on %s: %s",
	eventServiceUnchanged:     "service %s is unchanged",
	eventServiceScaled:        "service %s is scaled from %s to %s",
	eventServiceKeepsImage:    "service %s keeps its current image, because it has persistent data",
	eventServiceEnded:         "service %s %s",
}

// worded returns err in the wording of the current level, or nil if err is nil.
func (t *tx) worded(err error) *errs.Error {
	if err == nil || t.has(feature.StandardWording) {
		return errs.From(err)
	}
	return errs.From(err).Reworded(legacyFormats())
}

// restoreHint returns the format of a hint at the current level. A command's result includes its hint, so that of Level8 cannot change.
func (s *State) restoreHint(format, atLevel8 string) string {
	if s.Has(feature.RestoreHints) {
		return format
	}
	return atLevel8
}

// missingVolume is VolumeMissing for a command's result.
func (s *State) missingVolume(project string, r VolumeRecord) *errs.Error {
	if s.Has(feature.RestoreHints) {
		return VolumeMissing(project, r)
	}
	return VolumeMissing(project, r).WithHint("restore the volume with `kontiki volume restore %s`, or start with an empty volume by running `kontiki volume accept-empty %[1]s`", project)
}
