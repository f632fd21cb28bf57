package rules

import (
	"net/http"
	"strconv"
	"strings"

	"kontiki/fsm"
)

// readHeaders reads _headers: paths or addresses, below each the headers of its answers as "Name: value", or as "! Name" for one
// that is removed. What is not understood is left out and told to note, without its value, which may be a secret.
func readHeaders(text string, note func(line int, what string)) (rules []headerRule) {
	var at *headerRule // nil below a path that was left out
	began, count := false, 0
	for n, line := range lines(text, note) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if host, path := divided(line); path != "" {
			began, at = true, nil
			from, ok := newPattern(bareHost(host), path, true)
			if !ok || strings.ContainsAny(line, " \t") {
				note(n, "this is no path, so its headers are left out")
				continue
			}
			if len(rules) == mostFileRules {
				note(n, "a file may have headers for "+strconv.Itoa(mostFileRules)+" paths; this one and those below are left out")
				return rules
			}
			rules = append(rules, headerRule{from: from})
			at = &rules[len(rules)-1]
			continue
		}
		c, wrong := readHeader(line)
		switch {
		case !began:
			note(n, "the header stands below no path")
		case at == nil:
		case wrong != "":
			note(n, wrong)
		case count == mostFileRules:
			note(n, "a file may have "+strconv.Itoa(mostFileRules)+" headers; this one and those below are left out")
			return rules
		default:
			count++
			at.changes = append(at.changes, c)
		}
	}
	return rules
}

func readHeader(line string) (c change, wrong string) {
	if name, removed := strings.CutPrefix(line, "!"); removed {
		name = strings.TrimSpace(name)
		if fsm.CheckHeader(name, "") != nil {
			return c, "this header cannot be removed"
		}
		return change{name: http.CanonicalHeaderKey(name)}, ""
	}
	name, value, ok := strings.Cut(line, ":")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	switch {
	case !ok || value == "":
		return c, "this is neither a path nor a header as Name: value"
	case strings.EqualFold(name, "Basic-Auth"):
		return c, "passwords are not read here: write access.users into kontiki.yaml"
	case fsm.CheckHeader(name, value) != nil:
		return c, "this header cannot be set"
	}
	return change{name: http.CanonicalHeaderKey(name), value: value, more: true}, ""
}
