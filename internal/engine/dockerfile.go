package engine

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"kontiki/errs"
)

// CheckDockerfile parses a Dockerfile as BuildKit does, and returns errs.BuildFailed with the line of a syntax error.
// It does not check a Dockerfile that selects another frontend with # syntax=.
func CheckDockerfile(name string, text []byte) error {
	if syntax, _, found := DockerfileSyntax(text); found && !StandardSyntax(syntax) {
		return nil
	}
	parsed, err := parser.Parse(bytes.NewReader(text))
	if err == nil {
		_, _, err = instructions.Parse(parsed.AST, nil)
	}
	if err == nil {
		return nil
	}
	err = LocateInDockerfile(name, err)
	place := ""
	if wrong, ok := errors.AsType[*DockerfileError](err); ok {
		place = wrong.Place
	}
	said := parserPrefix.ReplaceAllString(strings.TrimRight(err.Error(), ": "), "")
	return errs.New(errs.BuildFailed, "%s%s", place, said).WithHint("fix that line of the Dockerfile")
}

// parserPrefix matches the parser's line number prefix, which would duplicate Kontiki's own.
var parserPrefix = regexp.MustCompile(`^dockerfile parse error on line \d+: `)

// DockerfileSyntax returns the image in a Dockerfile's # syntax= directive, and the directive's full value.
func DockerfileSyntax(text []byte) (image, command string, found bool) {
	image, command, _, found = parser.DetectSyntax(text)
	return image, command, found
}

// StandardSyntax reports whether a # syntax= image is a stable version of docker/dockerfile, which the built-in
// frontend implements.
func StandardSyntax(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil || named.Name() != "docker.io/docker/dockerfile" {
		return false
	}
	tag := "latest"
	if tagged, ok := named.(reference.Tagged); ok {
		tag = tagged.Tag()
	}
	return tag == "latest" || tag == "1" || strings.HasPrefix(tag, "1.") && !strings.Contains(tag, "-")
}

// DockerfileError is an error in a Dockerfile that is found before any step runs.
type DockerfileError struct {
	Place string // such as "Dockerfile:3: "
	err   error
}

func (e *DockerfileError) Error() string { return e.err.Error() }
func (e *DockerfileError) Unwrap() error { return e.err }

// LocateInDockerfile converts a BuildKit parser error that has a line number to a DockerfileError. It returns other
// errors unchanged.
func LocateInDockerfile(name string, err error) error {
	if at, ok := errors.AsType[*parser.LocationError](err); ok && len(at.Locations) > 0 {
		return &DockerfileError{Place: placeIn(name, at.Locations[0]), err: err}
	}
	return err
}

// DockerfileWarnings returns a warning callback for BuildKit's Dockerfile parser, which passes each warning and its
// line to note.
func DockerfileWarnings(name string, note func(string)) func(rule, about, url, message string, location []parser.Range) {
	return func(_, _, _, message string, location []parser.Range) { note(placeIn(name, location) + message) }
}

func placeIn(name string, at []parser.Range) string {
	if len(at) == 0 || at[0].Start.Line == 0 {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", name, at[0].Start.Line)
}

// OfficialSyntax reports whether a frontend is any version of Docker's own, including the labs channel.
func OfficialSyntax(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	return err == nil && (named.Name() == "docker.io/docker/dockerfile" || named.Name() == "docker.io/docker/dockerfile-upstream")
}
