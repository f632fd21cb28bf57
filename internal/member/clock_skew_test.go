package member

import (
	"net/http"
	"testing"
	"time"
)

// A node's clock is read from the Date header of its responses.
func TestClocksAreReadFromResponses(t *testing.T) {
	var c Clocks
	now := time.Now()
	header := func(at time.Time) http.Header { return http.Header{"Date": {at.UTC().Format(http.TimeFormat)}} }
	c.Record("n2", now, now.Add(10*time.Millisecond), header(now.Add(time.Hour)))
	c.Record("n3", now, now.Add(10*time.Millisecond), header(now))
	c.Record("slow", now, now.Add(time.Minute), header(now.Add(time.Hour)))
	c.Record("silent", now, now, http.Header{})
	got := c.Offsets()
	if len(got) != 2 || got["n2"] < 3_599_000 || got["n2"] > 3_601_000 || got["n3"] < -1000 || got["n3"] > 1000 {
		t.Errorf("%v", got)
	}
}
