package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/detect"
	"kontiki/internal/secret"
)

// origin is the position of a value in a compose file.
type origin struct {
	job       bool // the key belongs to a job that is loaded as a service; see jobsAsServices
	file      string
	line      int
	key       string   // dotted path, such as services.web.ports
	variables []string // the variables that the value was interpolated from
}

func (o origin) String() string {
	s := o.file
	if o.line > 0 {
		s += fmt.Sprintf(":%d", o.line)
	}
	if o.key != "" {
		s += ": " + errs.ClipTo(o.key, 160)
	}
	return s
}

// keyPath is the path of a value in the model. List items have their index as the element.
type keyPath []string

const separator = "\x00"

func (p keyPath) with(elements ...string) keyPath { return append(slices.Clip(p), elements...) }
func (p keyPath) id() string                      { return strings.Join(p, separator) }

// is reports whether the path matches a dotted pattern, in which * stands for any element.
func (p keyPath) is(pattern string) bool {
	return strings.Count(pattern, ".")+1 == len(p) &&
		slices.EqualFunc(strings.Split(pattern, "."), p, func(want, got string) bool { return want == "*" || want == got })
}

// origins maps the ID of each key path to the file position that last set its value.
type origins map[string]origin

// find returns the origin of a path, or of its nearest parent that has one.
func (all origins) find(p keyPath) origin {
	for n := len(p); n >= 0; n-- {
		if o, ok := all[p[:n].id()]; ok {
			if o.key = strings.Join(p, "."); o.job {
				o.key = "jobs" + strings.TrimPrefix(o.key, "services")
			}
			return o
		}
	}
	return origin{}
}

// add records the origins of a file that is merged over the earlier ones. Variables accumulate, because lists are appended.
func (all origins) add(more origins) {
	for id, o := range more {
		o.variables = append(slices.Clip(o.variables), all[id].variables...)
		all[id] = o
	}
}

// moved returns the origins of the path from and its descendants, with the prefix from replaced by to.
func (all origins) moved(from, to keyPath) origins {
	out, prefix := origins{}, from.id()
	for id, o := range all {
		if rest, ok := strings.CutPrefix(id, prefix); ok && (rest == "" || rest[:1] == separator) {
			out[to.id()+rest] = o
		}
	}
	return out
}

// problem is one reason why the application cannot be deployed.
type problem struct {
	at            origin
	message, hint string
}

// maxProblems is the number of problems that an error lists.
const maxProblems = 10

func (l *loader) fail(at origin, hint, format string, args ...any) {
	l.problems = append(l.problems, problem{at, fmt.Sprintf(format, args...), hint})
}

func (l *loader) note(at origin, format string, args ...any) {
	l.app.Notes = append(l.app.Notes, at.String()+": "+fmt.Sprintf(format, args...))
}

func (l *loader) warn(at origin, format string, args ...any) {
	l.app.Warnings = append(l.app.Warnings, at.String()+": "+fmt.Sprintf(format, args...))
}

// result returns the application and its problems as one error, with the values of variables masked.
func (l *loader) result() (*App, error) {
	in := &l.app.Inputs
	in.Files, in.Secret, in.Data = sortedSet(in.Files), sortedSet(in.Secret), sortedSet(in.Data)
	for _, name := range sortedSet(slices.Concat(slices.Collect(maps.Keys(l.required)), slices.Collect(maps.Keys(l.unset)), l.valueless)) {
		_, required := l.required[name]
		l.app.Missing = append(l.app.Missing, MissingVariable{Name: name, Required: required, Secret: isSecretName(name)})
	}
	if len(l.required) > 0 { // omit the other problems, which the missing variables probably caused
		return l.app, errs.New(errs.Invalid, "required variables are not set: %s", listVariables(l.required)).WithField("env").
			WithHint("%s", l.withExample("set them with kontiki env set, or pass --env NAME=VALUE", l.defaultEnvFile()))
	}
	unset := ""
	if len(l.unset) > 0 {
		unset = l.withExample("these variables are not set and default to an empty string: "+listVariables(l.unset)+". Set them with kontiki env set", l.defaultEnvFile())
		l.app.Warnings = append(l.app.Warnings, unset)
	}
	l.app.Warnings = detect.UrgentFirst(l.app.Warnings)
	mask := l.masker()
	for _, lines := range [][]string{l.app.Notes, l.app.Warnings} {
		for i, line := range lines {
			if place, text, ok := strings.Cut(line, ": "); ok && line != unset {
				lines[i] = place + ": " + mask(text)
			}
		}
	}
	if len(l.problems) == 0 {
		return l.app, nil
	}
	var lines []string
	for _, p := range l.problems[:min(len(l.problems), maxProblems)] {
		line := p.at.String() + ": " + errs.ClipTo(mask(p.message), 400)
		if len(l.problems) > 1 {
			line += " (" + mask(p.hint) + ")"
		}
		lines = append(lines, line)
	}
	hint := mask(l.problems[0].hint)
	if len(l.problems) > 1 {
		hint = fmt.Sprintf("fix these %d problems, then run kontiki config check", len(l.problems))
	}
	if unset != "" {
		hint += "; " + unset
	}
	return l.app, errs.New(errs.Invalid, "%s", strings.Join(lines, "\n")).WithField("compose").WithHint("%s", hint)
}

// masker returns a function that masks the values of the interpolated project variables, and of the secret variables
// from .env files. Error messages may truncate a value or change its case, so every 8-byte substring of its first 128
// bytes is masked too, also in upper and lower case, unless it is part of the name of the project or of a variable.
func (l *loader) masker() func(string) string {
	var values []string
	names := slices.Sorted(maps.Keys(l.used))
	for _, name := range names {
		for _, value := range l.used[name] {
			if _, sealed := l.Variables[name]; sealed || isSecretName(name) {
				values = append(values, secret.SensitiveValues(l.Project, map[string]string{name: value})...)
			}
		}
	}
	const chunk = 8
	public := strings.ToLower(l.Project + "\x00" + strings.Join(names, "\x00"))
	for _, v := range slices.Clone(values) {
		for i := 0; i+chunk <= min(len(v), 128); i++ {
			if part := v[i : i+chunk]; !strings.Contains(public, strings.ToLower(part)) {
				values = append(values, part, strings.ToUpper(part), strings.ToLower(part))
			}
		}
	}
	return secret.NewMasker(values).Mask
}

// listVariables formats variables with the place of their first use.
func listVariables(variables map[string]origin) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		list = append(list, fmt.Sprintf("%s (%s:%d)", errs.Clip(name), variables[name].file, variables[name].line))
	}
	return strings.Join(list, ", ")
}
