package input

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"

	"kontiki/errs"
)

// quantity matches a number and its unit at the start of a value.
var quantity = regexp.MustCompile(`^([0-9]{1,20}(?:\.[0-9]{0,20})?|\.[0-9]{1,20})[\s\x{a0}]*(\pL*)[\s\x{a0}]*`)

const day = 24 * time.Hour

var (
	durationUnits = units(map[string]time.Duration{
		"ns": time.Nanosecond, "us µs μs": time.Microsecond, "ms": time.Millisecond,
		"s sec secs second seconds": time.Second, "m min mins minute minutes": time.Minute, "h hr hrs hour hours": time.Hour,
		"d day days": day, "w week weeks": 7 * day, "y year years": 365 * day,
	})
	// A single letter is a binary unit, as in Docker and nginx: k means 1024 bytes.
	sizeUnits = units(map[string]int64{
		"b byte bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
		"k ki kib": 1 << 10, "m mi mib": 1 << 20, "g gi gib": 1 << 30, "t ti tib": 1 << 40,
	})
)

// units maps each of the space-separated spellings to its factor.
func units[T ~int64](factors map[string]T) map[string]int64 {
	all := map[string]int64{}
	for spellings, factor := range factors {
		for name := range strings.FieldsSeq(spellings) {
			all[name] = int64(factor)
		}
	}
	return all
}

// scale multiplies number, a decimal number matched by the quantity pattern, by factor. It uses exact arithmetic and
// drops any fraction from the result.
func scale(number string, factor int64) *big.Int {
	r, _ := new(big.Rat).SetString("0" + number + strings.Repeat("0", strings.Count(number, ".")))
	r.Mul(r, new(big.Rat).SetInt64(factor))
	return new(big.Int).Quo(r.Num(), r.Denom())
}

// Duration parses a Go duration such as 1m30s. It also accepts days, weeks and 365-day years (90d, 2w, 1y), units that
// are written out (5 min), and spaces between the parts. Only the Go form can be negative.
func Duration(s string) (time.Duration, error) {
	const hint = "use a duration such as 30s, 1m30s, 12h or 7d"
	text := Trim(s)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	total := new(big.Int)
	for rest := text; ; {
		m := quantity.FindStringSubmatch(rest)
		switch {
		case m != nil && m[1] == text:
			return 0, invalid(fmt.Sprintf("add a unit, such as %[1]ss, %[1]sm or %[1]sh", text), "%q is not a duration: it has no unit", text)
		case m != nil && m[2] == "M":
			return 0, invalid("use a lowercase m for minutes, or a number of days such as 30d", "%q is not a duration: M could mean minutes or months", errs.Clip(s))
		case m == nil || durationUnits[strings.ToLower(m[2])] == 0:
			return 0, invalid(hint, "%q is not a duration", errs.Clip(s))
		}
		if total.Add(total, scale(m[1], durationUnits[strings.ToLower(m[2])])); !total.IsInt64() {
			return 0, invalid(hint, "the duration %q is too long", errs.Clip(s))
		}
		if rest = rest[len(m[0]):]; rest == "" {
			return time.Duration(total.Int64()), nil
		}
	}
}

// Size parses a number of bytes such as 1048576, 512m, 1.5GiB or 2GB. KB, MB, GB and TB are decimal; k, Ki, KiB and the
// like are binary.
func Size(s string) (int64, error) {
	text := Trim(s)
	if m := quantity.FindStringSubmatch(text); m != nil && m[0] == text {
		factor := sizeUnits[strings.ToLower(m[2])]
		if m[2] == "" {
			factor = 1
		}
		// Reject a fractional number of bytes, such as 1.5: the user probably forgot the unit.
		if n := scale(m[1], factor); factor > 0 && n.IsInt64() && (factor > 1 || !strings.Contains(m[1], ".")) {
			return n.Int64(), nil
		}
	}
	return 0, invalid("specify bytes, or a number with KiB, MiB or GiB, such as 512MiB", "%q is not a size", errs.Clip(s))
}
