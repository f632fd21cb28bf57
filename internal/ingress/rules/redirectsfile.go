package rules

import (
	"regexp"
	"slices"
	"strings"
)

var statusField = regexp.MustCompile(`^\d\w*!?$`)

// readRedirects parses the lines of _redirects: from [query] to [status][!] [conditions].
func (p *parser) readRedirects(text string) {
	for at, line := range lines(RedirectsFile, text) {
		fields := strings.Fields(line)
		if i := slices.IndexFunc(fields, func(f string) bool { return f[0] == '#' }); i >= 0 {
			fields = fields[:i]
		}
		if len(fields) > 0 {
			p.addRedirect(at, splitRedirect(fields))
		}
	}
}

// splitRedirect assigns the fields of a line to the parts of a rule.
func splitRedirect(fields []string) redirectText {
	r := redirectText{from: fields[0]}
	for _, field := range fields[1:] {
		key, value, isPair := strings.Cut(field, "=")
		isPair = isPair && key != "" && !strings.ContainsAny(key, "/?")
		switch {
		case field == "!":
			r.force = true
		case r.status == "" && statusField.MatchString(field):
			r.status, r.force = strings.CutSuffix(field, "!")
		case isPair && r.to == "" && r.status == "":
			r.query = append(r.query, [2]string{key, value})
		case isPair:
			r.conditions = append(r.conditions, key)
		case r.to == "" && r.status == "":
			r.to = field
		default:
			r.extra = true
			r.force = r.force || strings.HasSuffix(field, "!")
		}
	}
	return r
}
