package deploy

import (
	"fmt"
	"regexp"
)

// failureEvent matches the event for a failed attempt or a failed deployment, and captures the prefix and the error
// message.
var failureEvent = regexp.MustCompile(`(?s)^(attempt \d+ failed|(?:service \S+ )?failed in \w+): (.+)$`)

// repeatedErrors shortens the events that report the same error as the previous failure.
type repeatedErrors struct {
	last  string
	times int
}

// shorten returns the message to print for an event.
func (r *repeatedErrors) shorten(message string) string {
	parts := failureEvent.FindStringSubmatch(message)
	switch {
	case parts == nil:
		return message
	case parts[2] != r.last:
		r.last, r.times = parts[2], 1
		return message
	}
	r.times++
	return fmt.Sprintf("%s: same error (repeated %d times)", parts[1], r.times)
}
