package config

import (
	"bytes"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/textfile"
)

// A line that takes a variable's value from the environment, and the line that a library's error is about.
var (
	nameAlone   = regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?([\pL\pN_.-]+)[ \t]*$`)
	lineOfError = regexp.MustCompile(`^line (\d+): (unterminated)?`)
)

// ParseEnvFile reads a file of variables by the rules of Compose: NAME=VALUE, with quotes, comments, export, values of
// several lines and ${OTHER}; NAME alone has the value that lookup gives. warn is told what is probably meant otherwise. An
// error names the file and the line and repeats nothing of it: a line may be part of a secret.
func ParseEnvFile(file string, content []byte, lookup func(name string) (string, bool), warn func(string)) (map[string]string, error) {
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
	env, blank, err := parseQuietly(append(content, '\n'), look)
	if err != nil {
		return nil, badEnvLine(file, content, look, err)
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if err := checkVariable(name); err != nil {
			at := max(0, bytes.Index(content, []byte(name)))
			return nil, inFile(file, content[:at], err)
		}
	}
	for _, at := range nameAlone.FindAllSubmatchIndex(content, -1) {
		name := string(content[at[2]:at[3]])
		if !missed[name] {
			continue
		}
		if _, err := fromEnvironment(name, "", false, lookup); err != nil {
			return nil, inFile(file, content[:at[2]], err)
		}
	}
	if blank { // the name may be a part of a password
		warn(file + ": a value has a $ with the name of a variable that is not set, or only further down: it is replaced by nothing. If the $ is part of the value, put the value in single quotes")
	}
	return env, nil
}

// inFile says of an error in which line it is, given what stands before it.
func inFile(file string, before []byte, err error) error {
	e := errs.From(err)
	return bad(file, 1+bytes.Count(before, []byte("\n")), "", e.Hint, "%s", e.Message)
}

// mostTried is how many lines are gone through for the one that an error is about.
const mostTried = 1000

// firstBad gives the line from which on a file cannot be read: behind the longest beginning that can.
func firstBad(content []byte, lookup func(string) (string, bool)) int {
	lines := bytes.SplitAfter(content, []byte("\n"))
	if len(lines) > mostTried {
		return 1
	}
	good, end := 0, 0
	for i, l := range lines {
		end += len(l)
		if _, _, err := parseQuietly(append(bytes.Clone(content[:end]), '\n'), lookup); err == nil {
			good = i + 1
		}
	}
	return min(good+1, len(lines))
}

// badEnvLine puts the library's error, which repeats the line, in our own words.
func badEnvLine(file string, content []byte, lookup func(string) (string, bool), err error) error {
	line, what := 0, "that is not the name of a variable and its value"
	if m := lineOfError.FindStringSubmatch(err.Error()); m != nil {
		line, _ = strconv.Atoi(m[1]) // digits
		if m[2] != "" {
			line, what = 0, "a quote is not closed" // the library has counted up to the end
		}
	}
	switch {
	case strings.Contains(err.Error(), "template"):
		what = "a $ is followed by what is no variable: write $$ for the character itself, or put the value in single quotes"
	case strings.Contains(err.Error(), "required variable"):
		what = "the value takes a variable that has to be set, and is not"
	}
	if line == 0 {
		line = firstBad(content, lookup)
	}
	return bad(file, line, "", "write NAME=VALUE, or NAME='VALUE' for one with quotes, dollar signs or several lines", "%s", what)
}
