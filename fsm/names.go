package fsm

import (
	"crypto/rand"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"

	"kontiki/errs"
)

var nameForm = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// NewID returns a new ULID, which is unique and sorts by time. Only proposers may call it, never Apply.
func NewID() string { return ulid.MustNew(ulid.Now(), entropy).String() }

// entropy uses crypto/rand, so that nodes that start at the same moment do not generate the same IDs. IDs increase
// within a millisecond.
var entropy = &ulid.LockedMonotonicReader{MonotonicReader: ulid.Monotonic(rand.Reader, 0)}

// ValidID reports whether s is a ULID.
func ValidID(s string) bool {
	_, err := ulid.ParseStrict(s)
	return err == nil
}

// IDTime returns the time at which an ID was created, or 0 if s is not a ULID.
func IDTime(s string) Time {
	id, err := ulid.ParseStrict(s)
	if err != nil {
		return 0
	}
	return Time(id.Time())
}

// CheckName validates the name of a project, node or similar object: 1 to 63 lower-case letters, digits and inner
// dashes, without "--", which separates a deployment from its project in host names. what is the object type, for the
// error.
func CheckName(what, name string) error {
	if nameForm.MatchString(name) && !strings.Contains(name, "--") {
		return nil
	}
	return errs.New(errs.Invalid, "%q is not a valid %s name", clip(name), what).WithField(what).
		WithHint("use 1 to 63 lower-case letters, digits and single dashes, beginning and ending with a letter or digit")
}

const maxDomain = 253 // bytes; the DNS limit

// CheckDomain returns an error unless domain is a host name with at least two labels.
func CheckDomain(domain string) error {
	labels := strings.Split(domain, ".")
	bad := len(domain) > maxDomain || len(labels) < 2
	for _, l := range labels {
		bad = bad || !nameForm.MatchString(l)
	}
	if !bad {
		return nil
	}
	return errs.New(errs.Invalid, "%q is not a valid domain", clip(domain)).WithField("domains").
		WithHint("use a lowercase host name such as www.example.org")
}

// CheckMetadata rejects more than 64 pairs, empty keys, keys over 63 bytes, values over 1024 bytes, and control
// characters.
func CheckMetadata(m map[string]string) error {
	if len(m) > 64 {
		return errs.New(errs.Invalid, "too many metadata pairs: %d", len(m)).WithField("metadata").WithHint("the limit is 64")
	}
	found, bad := false, ""
	for k, v := range m { // report the smallest invalid key, so that every node returns the same error
		if (!found || k < bad) && (k == "" || len(k) > 63 || len(v) > 1024 || !Printable(k) || !Printable(v)) {
			found, bad = true, k
		}
	}
	if !found {
		return nil
	}
	return errs.New(errs.Invalid, "invalid metadata %q", clip(bad)).WithField("metadata").
		WithHint("use keys of 1 to 63 bytes and values of up to 1024 bytes, without control characters")
}

// Printable reports whether s is valid UTF-8 without control and direction-changing characters.
func Printable(s string) bool {
	plain := 0
	for plain < len(s) && s[plain] >= ' ' && s[plain] <= '~' {
		plain++
	}
	if s = s[plain:]; !utf8.ValidString(s) { // a fast path for ASCII, because the state machine checks every value
		return false
	}
	for _, r := range s {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			return false
		}
	}
	return true
}

// clip shortens user input for an error message.
func clip(s string) string {
	const most = 80
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}
