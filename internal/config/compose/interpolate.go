package compose

import (
	"errors"
	"regexp"
	"strings"

	"kontiki/internal/secret"
)

// lookup returns the value of a variable, and whether it is set.
type lookup func(name string) (string, bool)

// expansion substitutes the variables in one value. Unlike compose-go's template package, it takes linear time, reports every
// missing variable, and does not log.
type expansion struct {
	lookup lookup
	// fallback, if not nil, supplies variables that are unset and have no default.
	fallback lookup
	// requiredDefaults makes ${NAME:?text} default to text, as in Coolify; see isDefault.
	requiredDefaults bool
	out              strings.Builder
	used             map[string]string
	unset            []string
	required         []string
}

var (
	errTemplate = errors.New("invalid variable reference")
	errTooLarge = errors.New("the value is too large or too deeply nested")

	variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*`)
	// secretName matches variable names that indicate a secret. pathName matches exceptions, such as KEY_FILE.
	secretName  = regexp.MustCompile(`(?i)(^|_)(PASSWORD|PASSWD|PASS|SECRET|TOKEN|KEY|APIKEY)(_|$)|.PWD$`)
	secretPart  = regexp.MustCompile(`(?i)PASSW|SECRET|TOKEN|CREDENTIAL|PASS$|_PW$`)
	messageWord = regexp.MustCompile(`(?i)^(err(or)?|required|missing|unset|empty)$`)
	pathName    = regexp.MustCompile(`(?i)_(PATH|FILE|DIR|PORT|TAG|VERSION|IMAGE)$`)
)

func isSecretName(name string) bool {
	return secretName.MatchString(name) && !pathName.MatchString(name)
}

// mayBeSecretName also matches names such as SMBPASS, which earlier versions accept in any setting.
func mayBeSecretName(name string) bool {
	return secretPart.MatchString(name) && !pathName.MatchString(name)
}

// isDefault reports whether the text in a template's ${NAME:?text} can be used as the variable's value. A phrase is an error
// message, and a secret must not get a value that anyone can read in the template.
func isDefault(name, text string) bool {
	return text != "" && !strings.ContainsAny(text, " \t\n") && !messageWord.MatchString(text) && !secret.SensitiveName(name)
}

// expand appends text to the output, with its references replaced.
func (e *expansion) expand(text string, depth int) error {
	for {
		before, rest, found := strings.Cut(text, "$")
		e.out.WriteString(before)
		if depth > maxDepth || e.out.Len() > maxFileSize {
			return errTooLarge
		}
		if !found {
			return nil
		}
		switch name := variableName.FindString(rest); {
		case name != "":
			e.plain(name)
			text = rest[len(name):]
		case strings.HasPrefix(rest, "{"):
			end := closingBrace(rest)
			if end < 0 {
				return errTemplate
			}
			if err := e.braced(rest[1:end], depth); err != nil {
				return err
			}
			text = rest[end+1:]
		default: // $$, or a dollar sign that starts no reference
			e.out.WriteByte('$')
			text = strings.TrimPrefix(rest, "$")
		}
	}
}

// closingBrace returns the index of the brace that closes the one at the start of text, or -1.
func closingBrace(text string) int {
	open := 0
	for i := range len(text) {
		switch text[i] {
		case '{':
			open++
		case '}':
			if open--; open == 0 {
				return i
			}
		}
	}
	return -1
}

func (e *expansion) plain(name string) {
	value, set := e.lookup(name)
	if !set && e.fallback != nil {
		value, set = e.fallback(name)
	}
	if !set {
		e.unset = append(e.unset, name)
		return
	}
	e.write(name, value)
}

func (e *expansion) write(name, value string) {
	if e.used == nil {
		e.used = map[string]string{}
	}
	e.used[name] = value
	e.out.WriteString(value)
}

// braced expands the inside of ${...}.
func (e *expansion) braced(text string, depth int) error {
	name := variableName.FindString(text)
	if name != "" && name == text {
		e.plain(name)
		return nil
	}
	rest, nonEmpty := strings.CutPrefix(text[len(name):], ":")
	if name == "" || rest == "" || !strings.Contains("-+?", rest[:1]) {
		return errTemplate
	}
	value, set := e.lookup(name)
	set = set && (value != "" || !nonEmpty)
	switch operator := rest[0]; {
	case operator == '+' && set, operator == '-' && !set, operator == '?' && !set && e.requiredDefaults && isDefault(name, rest[1:]):
		return e.expand(rest[1:], depth+1)
	case operator == '?' && !set:
		e.required = append(e.required, name)
	case set:
		e.write(name, value)
	}
	return nil
}
