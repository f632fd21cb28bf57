package fsm

import (
	"encoding/json"
	"fmt"
	"time"
)

// Time is an instant in Unix milliseconds, taken from the clock of the node that proposed the command. It is for
// display and for durations on one machine's clock. Times from different machines are compared only to decide when the
// next backup is due, and whether a join token that predates the admitting node's process has expired. In JSON it is
// RFC 3339 in UTC, and the zero Time is null.
type Time int64

// Now returns the local clock's Time. Only proposers may call it, never Apply.
func Now() Time { return Time(time.Now().UnixMilli()) }

// TimeOf converts a time.Time. The zero time becomes 0.
func TimeOf(t time.Time) Time {
	if t.IsZero() {
		return 0
	}
	return Time(t.UnixMilli())
}

// Std returns t as a time.Time in UTC.
func (t Time) Std() time.Time { return time.UnixMilli(int64(t)).UTC() }

// skewed is the tolerated clock skew between nodes.
const skewed = Time(5 * 60 * 1000)

// Ahead reports whether t, which should be in the past, is so far after now that one of the two clocks was wrong.
func (t Time) Ahead(now Time) bool { return t > now+skewed }

// CurrentTime returns the later of a node's time and the log time, unless a wrong clock has advanced the log time. now may be 0.
func (s *State) CurrentTime(now Time) Time {
	if now != 0 && s.LogTime.Ahead(now) {
		return now
	}
	return max(now, s.LogTime)
}

// RFC 3339 has only the years 0 to 9999.
const minTime, maxTime = Time(-62167219200000), Time(253402300799999)

// MarshalJSON writes RFC 3339 with milliseconds. It writes the nearest valid time for one that is out of range, such as from a
// damaged database, because the whole document could not be decoded otherwise.
func (t Time) MarshalJSON() ([]byte, error) {
	if t == 0 {
		return []byte("null"), nil
	}
	return []byte(min(max(t, minTime), maxTime).Std().Format(`"2006-01-02T15:04:05.000Z07:00"`)), nil
}

// UnmarshalJSON parses an RFC 3339 string or null.
func (t *Time) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		*t = 0
		return nil
	}
	var s time.Time
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf("time: %w", err)
	}
	*t = Time(s.UnixMilli())
	return nil
}

// Millis is a duration in milliseconds; in JSON a Go duration string such as "30s".
type Millis int64

// Longest is the maximum duration in a setting or spec: 30 days. That is enough in practice, and sums of such durations
// cannot overflow.
const Longest = Millis(30 * 24 * 60 * 60 * 1000)

// Std returns m as a time.Duration.
func (m Millis) Std() time.Duration { return time.Duration(m) * time.Millisecond }

// MarshalJSON writes a Go duration string.
func (m Millis) MarshalJSON() ([]byte, error) { return json.Marshal(m.Std().String()) }

// UnmarshalJSON reads a Go duration string.
func (m *Millis) UnmarshalJSON(b []byte) error {
	var s string
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf("duration: write it as a string such as \"30s\": %w", err)
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		return fmt.Errorf("duration: %w", err)
	}
	*m = Millis(d.Milliseconds())
	return nil
}
