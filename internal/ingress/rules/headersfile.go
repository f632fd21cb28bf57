package rules

import (
	"net/http"
	"strconv"
	"strings"

	"kontiki/fsm"
)

// readHeaders parses _headers: paths or URLs, each followed by headers to set ("Name: value") or remove ("! Name").
// Invalid lines are skipped and reported to note without their values, which may be secret.
func readHeaders(text string, note func(line int, what string)) (rules []headerRule) {
	var at *headerRule // the current rule; nil after a skipped path
	began, count := false, 0
	for n, line := range lines(text, note) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if host, path := splitHostPath(line); path != "" {
			began, at = true, nil
			from, ok := newPattern(bareHost(host), path, true)
			if !ok || strings.ContainsAny(line, " \t") {
				note(n, "invalid path; its headers are ignored too")
				continue
			}
			if len(rules) == maxFileRules {
				note(n, "the limit is "+strconv.Itoa(maxFileRules)+" paths; the rest of the file is ignored too")
				return rules
			}
			rules = append(rules, headerRule{from: from})
			at = &rules[len(rules)-1]
			continue
		}
		c, wrong := readHeader(line)
		switch {
		case !began:
			note(n, "the header is not preceded by a path")
		case at == nil:
		case wrong != "":
			note(n, wrong)
		case count == maxFileRules:
			note(n, "the limit is "+strconv.Itoa(maxFileRules)+" headers; the rest of the file is ignored too")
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
		return c, "expected a path or a header such as Name: value"
	case strings.EqualFold(name, "Basic-Auth"):
		return c, "Basic-Auth is not supported: set access.users in kontiki.yaml"
	case fsm.CheckHeader(name, value) != nil:
		return c, "this header cannot be set"
	}
	return change{name: http.CanonicalHeaderKey(name), value: value, more: true}, ""
}
