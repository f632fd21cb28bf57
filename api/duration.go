package api

import (
	"math"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
)

// ParseSpan parses a positive duration: a number of days such as 90d, or a Go duration such as 12h or 1h30m.
func ParseSpan(text string) (time.Duration, error) {
	const day, most = 24 * time.Hour, math.MaxInt64 / int64(24*time.Hour)
	if days, is := strings.CutSuffix(text, "d"); is {
		if n, err := strconv.ParseUint(days, 10, 63); err == nil && n > 0 && int64(n) <= most {
			return time.Duration(n) * day, nil
		}
	} else if d, err := time.ParseDuration(text); err == nil && d > 0 {
		return d, nil
	}
	return 0, errs.New(errs.Invalid, "%q is not a valid duration", errs.Clip(text)).WithHint("use a value such as 90d, 12h or 30m")
}
