// Package bytesize formats byte counts in binary units.
package bytesize

import (
	"fmt"
	"strings"
)

var units = []string{"B", "KiB", "MiB", "GiB", "TiB"}

// Format returns a size such as "512 B" or "1.5 MiB".
func Format(n int64) string {
	value, unit := scale(float64(n), 1024)
	if unit == units[0] {
		return fmt.Sprintf("%d %s", n, unit)
	}
	return fmt.Sprintf("%.1f %s", value, unit)
}

// Compact returns the number and unit of a size for narrow spaces. Only numbers below 10 have a decimal place.
func Compact(n float64) (number, unit string) {
	value, unit := scale(n, 1023.5) // never round up to 1024
	if value >= 9.95 || unit == units[0] {
		return fmt.Sprintf("%.0f", value), unit
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0"), unit
}

// scale converts n to the smallest unit in which it is below limit.
func scale(n, limit float64) (value float64, unit string) {
	i := 0
	for n >= limit && i < len(units)-1 {
		n, i = n/1024, i+1
	}
	return n, units[i]
}
