package secret

import (
	"regexp"
	"slices"
)

// SensitiveValues returns the values of the variables that must be redacted.
func SensitiveValues(env map[string]string) []string {
	var out []string
	for name, value := range env {
		if secretName.MatchString(name) || !plainValue.MatchString(value) {
			out = append(out, value)
		}
	}
	slices.Sort(out)
	return out
}

// secretName matches variable names that suggest a secret. plainValue matches small numbers and common setting values,
// which are treated as harmless unless the variable's name matches secretName.
var (
	secretName = regexp.MustCompile(`(?i)pass|pwd|secret|token|key|auth|cred|private|salt|hash|dsn|pin$|code$`)
	plainValue = regexp.MustCompile(`(?i)^(?:[0-9]{1,5}|true|false|yes|no|on|off|none|null|auto|enabled|disabled|default|production|staging|` +
		`development|preview|test|testing|local|localhost|debug|trace|info|notice|warn|warning|error|json|text|utf-8|utc|http|https)$`)
)
