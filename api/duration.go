package api

import (
	"time"

	"kontiki/errs"
	"kontiki/internal/base/input"
)

// ParseSpan parses a positive duration such as 90d, 12h or 1h30m.
func ParseSpan(text string) (time.Duration, error) {
	if d, err := input.Duration(text); err == nil && d > 0 {
		return d, nil
	}
	return 0, errs.New(errs.Invalid, "%q is not a valid duration", errs.Clip(text)).WithHint("use a value such as 90d, 12h or 30m")
}
