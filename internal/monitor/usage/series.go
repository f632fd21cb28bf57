package usage

import (
	"math"

	"kontiki/api"
)

// series is a ring buffer with one value per minute. The zero value is empty.
type series struct {
	values [api.UsageMinutes]float64
	known  [api.UsageMinutes]bool
	minute int64 // minute of the newest value
}

// put sets the value of a minute that is no earlier than the last one.
func (s *series) put(minute int64, value float64) {
	for m := max(s.minute+1, minute-api.UsageMinutes+1); m <= minute; m++ { // mark skipped minutes as gaps
		s.known[m%api.UsageMinutes] = false
	}
	s.values[minute%api.UsageMinutes], s.known[minute%api.UsageMinutes] = value, true
	s.minute = minute
}

// until returns the hour that ends at minute, with values rounded to 1/precision.
func (s *series) until(minute int64, precision, limit float64) api.Measured {
	out := api.Measured{Limit: limit, Series: make([]*float64, api.UsageMinutes)}
	for i := range out.Series {
		m := minute - api.UsageMinutes + 1 + int64(i)
		if m < 0 || m > s.minute || m <= s.minute-api.UsageMinutes || !s.known[m%api.UsageMinutes] {
			continue
		}
		value := math.Round(s.values[m%api.UsageMinutes]*precision) / precision
		out.Series[i] = &value
		if out.Max == nil || value > *out.Max {
			out.Max = &value
		}
	}
	out.Now = out.Series[api.UsageMinutes-1]
	return out
}
