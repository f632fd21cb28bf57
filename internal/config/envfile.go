package config

import (
	"bytes"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/textfile"
)

// bareName matches a line that takes its value from the environment. lineOfError extracts the line number from a
// dotenv error.
var (
	bareName    = regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?([\pL\pN_.-]+)[ \t]*$`)
	lineOfError = regexp.MustCompile(`^line (\d+): (unterminated)?`)
)

// ParseEnvFile parses an env file in the Compose format: NAME=VALUE with quotes, comments, export, multi-line values
// and ${OTHER}. A bare NAME takes its value from lookup. warn is called for likely mistakes. Errors name the file and
// line but never quote the line, which may contain a secret.
func ParseEnvFile(file string, content []byte, lookup func(name string) (string, bool), warn func(string)) (map[string]string, error) {
	return parseEnvFile(file, content, lookup, nil, warn, true)
}

// ParseComposeEnvFile is like ParseEnvFile, but as lenient as Docker Compose: it accepts any name, and skips a bare NAME that lookup
// does not have. earlier has the variables of the preceding files, which this one's assignments override.
func ParseComposeEnvFile(file string, content []byte, lookup func(name string) (string, bool), earlier map[string]string, warn func(string)) (map[string]string, error) {
	return parseEnvFile(file, content, lookup, earlier, warn, false)
}

func parseEnvFile(file string, content []byte, lookup func(name string) (string, bool), earlier map[string]string, warn func(string), strict bool) (map[string]string, error) {
	content, err := textfile.Decode(file, content)
	if err != nil {
		return nil, err
	}
	missed := map[string]bool{}
	look := func(name string) (value string, ok bool) {
		if lookup != nil {
			value, ok = lookup(name)
		}
		missed[name] = missed[name] || !ok
		return value, ok
	}
	env, blank, err := parseQuietly(append(content, '\n'), look, earlier)
	if errors.Is(err, errEnvTooLarge) {
		return nil, bad(file, 1, "", "use fewer references to other variables", "%v", err)
	}
	if err != nil {
		return nil, badEnvLine(file, content, look, earlier, err)
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if err := checkVariable(name); err != nil && strict {
			at := max(0, bytes.Index(content, []byte(name)))
			return nil, inFile(file, content[:at], err)
		}
	}
	for _, at := range bareName.FindAllSubmatchIndex(content, -1) {
		name := string(content[at[2]:at[3]])
		if !missed[name] || !strict {
			continue
		}
		if _, err := fromEnvironment(name, "", false, lookup); err != nil {
			if name != strings.ToUpper(name) || strings.ContainsAny(name, "0123456789") && !strings.Contains(name, "_") { // it may be a value that was pasted on its own line
				err = invalid("use NAME=VALUE on one line", "the line has no value, and names no variable that is set")
			}
			return nil, inFile(file, content[:at[2]], err)
		}
	}
	if blank { // the warning omits the variable's name, which may be part of a password
		warn(file + ": a value refers to an undefined variable, which expands to an empty string. If the $ is part of the value, put the value in single quotes")
	}
	return env, nil
}

// inFile adds the line number to an error, given the content that precedes the error.
func inFile(file string, before []byte, err error) error {
	e := errs.From(err)
	return bad(file, 1+bytes.Count(before, []byte("\n")), "", e.Hint, "%s", e.Message)
}

// maxProbes is the maximum number of lines that firstBad searches.
const maxProbes = 1000

// firstBad returns the first invalid line: the one after the longest prefix that parses.
func firstBad(content []byte, lookup func(string) (string, bool), earlier map[string]string) int {
	lines := bytes.SplitAfter(content, []byte("\n"))
	if len(lines) > maxProbes {
		return 1
	}
	good, end := 0, 0
	for i, l := range lines {
		end += len(l)
		if _, _, err := parseQuietly(append(bytes.Clone(content[:end]), '\n'), lookup, earlier); err == nil {
			good = i + 1
		}
	}
	return min(good+1, len(lines))
}

// badEnvLine rewords a dotenv error, which would quote the line.
func badEnvLine(file string, content []byte, lookup func(string) (string, bool), earlier map[string]string, err error) error {
	line, what := 0, "invalid variable assignment"
	if m := lineOfError.FindStringSubmatch(err.Error()); m != nil {
		line, _ = strconv.Atoi(m[1]) // the pattern matches only digits
		if m[2] != "" {
			line, what = 0, "unterminated quoted value" // discard the line number: the library always reports the last line for this error
		}
	}
	switch {
	case strings.Contains(err.Error(), "template"):
		what = "a $ is not followed by a variable name: write $$ for a literal $, or put the value in single quotes"
	case strings.Contains(err.Error(), "required variable"):
		what = "the value refers to a required variable that is not set"
	}
	if line == 0 {
		line = firstBad(content, lookup, earlier)
	}
	return bad(file, line, "", "use NAME=VALUE, or NAME='VALUE' if the value contains quotes, dollar signs or line breaks", "%s", what)
}
