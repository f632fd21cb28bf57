package fsm

import (
	"fmt"
	"slices"
	"strings"

	"kontiki/internal/base/feature"
)

// Event is one line of the timeline.
type Event struct {
	Index    uint64 `json:"index"`
	Term     uint64 `json:"term"`
	At       Time   `json:"at"`
	Phase    Phase  `json:"phase"`
	Progress int    `json:"progress"`
	Attempt  int    `json:"attempt,omitempty"`
	Node     string `json:"node,omitempty"`
	Message  string `json:"message"`
	// Coded is the event's code and arguments, separated by NUL. If it is set, Message is neither stored nor hashed: each
	// version derives it when it reads the event. It is one string so that events remain comparable.
	Coded string `json:"-" cbor:"coded,omitempty" level:"9,optional"`
}

// An eventCode identifies a kind of event.
type eventCode string

// The kinds of events. A code and the order of its arguments never change, and a new code requires a level. The wording
// may change at any time. Text that a command supplies, or that the state also stores elsewhere, is an argument.
var (
	eventQueued               = newEvent("queued", "queued")
	eventQueuedForPush        = newEvent("queued.push", "queued for a push to %s")
	eventQueuedForPullRequest = newEvent("queued.pull_request", "queued for pull request %s")
	eventQueuedRollback       = newEvent("queued.rollback", "queued as a rollback to deployment %s")
	eventQueuedOperation      = newEvent("queued.operation", "queued to %s")
	eventImported             = newEvent("imported", "restored from a backup")
	eventEntered              = newEvent("entered", "entered %s")
	eventAttemptFailed        = newEvent("attempt_failed", "attempt %s failed: %s")
	eventReassigned           = newEvent("reassigned", "reassigned: %s")
	eventTaskLocked           = newEvent("task_locked", "waiting: %s; %s")
	eventReady                = newEvent("ready", "ready on %s")
	eventActive               = newEvent("active", "active on %s")
	eventActiveNowhere        = newEvent("active.nowhere", "active")
	eventDomainSkipped        = newEvent("domain_skipped", "domain skipped: %s")
	eventReplaced             = newEvent("replaced", "replaced by deployment %s")
	eventReplacedInQueue      = newEvent("replaced_in_queue", "replaced in the queue by a newer deployment, %s")
	eventFailed               = newEvent("failed", "failed in %s: %s")
	eventCancelledBy          = newEvent("cancelled.user", "cancelled by %s")
	eventCancelled            = newEvent("cancelled", "cancelled: %s")
	eventCancelledWithParent  = newEvent("cancelled.parent", "cancelled because the deployment ended: %s")
	eventSkipped              = newEvent("skipped", "skipped: no watched paths changed")
	eventCollected            = newEvent("collected", "collected: %s")
	eventResumed              = newEvent("resumed", "resumed")
	eventReason               = newEvent("reason", "%s")

	eventPlaced            = newEvent("placed", "placed on %s: %s")
	eventWaiting           = newEvent("waiting", "waiting for %s")
	eventRechecking        = newEvent("rechecking", "rechecking health before switching traffic")
	eventReadyToRun        = newEvent("ready_to_run", "ready to run on %s")
	eventCompleted         = newEvent("completed", "completed on %s")
	eventNotStarted        = newEvent("not_started", "not started: the service is stopped")
	eventNotNeeded         = newEvent("not_needed", "not needed: the service is unchanged")
	eventServiceStarting   = newEvent("service.starting", "starting service %s on %s: %s")
	eventServiceUnchanged  = newEvent("service.unchanged", "service %s is unchanged")
	eventServiceScaled     = newEvent("service.scaled", "service %s is scaled from %s to %s")
	eventServiceKeepsImage = newEvent("service.keeps_image", "service %s keeps its current image, because it has persistent data")
	eventServiceEnded      = newEvent("service.ended", "service %s %s")
	eventFoldersTrashed    = newEvent("service.folders_trashed", "service %s: any changes to %s are moved to the trash")
)

var eventFormats = map[eventCode]string{}

func newEvent(code eventCode, format string) eventCode {
	eventFormats[code] = format
	return code
}

// with returns the value of Event.Coded. Only the last argument may contain NUL.
func (c eventCode) with(args ...string) string {
	return strings.Join(append([]string{string(c)}, args...), "\x00")
}

// eventMessage formats the value of Event.Coded.
func eventMessage(coded string, format func(eventCode) string) string {
	code, rest, _ := strings.Cut(coded, "\x00")
	f := format(eventCode(code))
	var args []any
	for i, arg := range strings.SplitN(rest, "\x00", strings.Count(f, "%")) {
		if eventCode(code) == eventServiceEnded && i == 1 { // the event with which the service ended
			arg = eventMessage(arg, format)
		}
		args = append(args, arg)
	}
	return fmt.Sprintf(f, args...)
}

func (c eventCode) format() string { return eventFormats[c] }

// coded returns e.Coded, also for an event that has only a message.
func (e Event) coded() string {
	if e.Coded == "" {
		return eventReason.with(e.Message)
	}
	return e.Coded
}

// storedEvent is an Event without its methods.
type storedEvent Event

// MarshalCBOR encodes the event without a message that can be derived.
func (e Event) MarshalCBOR() ([]byte, error) {
	if e.Coded != "" {
		e.Message = ""
	}
	return encMode.Marshal(storedEvent(e))
}

// UnmarshalCBOR decodes the event and derives its message.
func (e *Event) UnmarshalCBOR(b []byte) error {
	err := decMode.Unmarshal(b, (*storedEvent)(e))
	if e.Coded != "" {
		e.Message = eventMessage(e.Coded, eventCode.format)
	}
	return err
}

// event adds a line to the deployment's timeline.
func (t *tx) event(d *Deployment, node string, code eventCode, args ...string) {
	e := Event{Index: t.index, Term: t.term, At: t.now, Phase: d.Phase, Progress: d.PhaseProgress, Attempt: d.Attempt, Node: node}
	if t.has(feature.CodedEvents) {
		e.Coded = code.with(args...)
		e.Message = eventMessage(e.Coded, eventCode.format)
	} else {
		e.Message = eventMessage(code.with(args...), t.frozenEventFormat)
	}
	if len(d.Events) >= maxEvents {
		d.Events = t.cut(d.Events)
	}
	d.Events = append(slices.Clip(d.Events), e)
}
