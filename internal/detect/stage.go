package detect

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/fsm"
)

var (
	instruction = regexp.MustCompile(`(?m)^[ \t]*(?i:(FROM|CMD|ENTRYPOINT|ENV|EXPOSE|VOLUME))[ \t]+(?:--\S+[ \t]+)*(.*)$`)
	lineBreak   = regexp.MustCompile(`\\[ \t\r]*\n`)
	// bareImage matches the base images that expose no port and declare no volume.
	bareImage = regexp.MustCompile(`^(scratch|(docker\.io/)?(library/)?(alpine|busybox|debian|ubuntu|golang|rust|node|python|ruby|eclipse-temurin|openjdk)|gcr\.io/distroless/[\w-]+)([:@]|$)`)
)

// Stage describes a stage of a Dockerfile, including what it inherits from other stages.
type Stage struct {
	Name, Entrypoint, Command string

	base         string // the image that the chain of stages starts from
	env, volumes []string
	exposes      bool
}

// ParseStage returns the stage that a build with the given target produces, or the zero value.
func ParseStage(dockerfile, target string) Stage {
	current, named := Stage{}, map[string]Stage{}
	for _, m := range instruction.FindAllStringSubmatch(lineBreak.ReplaceAllString(dockerfile, " "), -1) {
		words := strings.FieldsFunc(m[2], func(r rune) bool { return strings.ContainsRune(" \t\r[]\",", r) })
		switch keyword := strings.ToUpper(m[1]); {
		case keyword == "CMD":
			current.Command = strings.Join(words, " ")
		case keyword == "ENTRYPOINT":
			current.Entrypoint = strings.Join(words, " ")
		case keyword == "ENV":
			current.env = slices.Concat(current.env, words)
		case keyword == "VOLUME":
			current.volumes = slices.Concat(current.volumes, words)
		case keyword == "EXPOSE":
			current.exposes = true
		case len(words) > 0:
			named[current.Name] = current
			current = named[strings.ToLower(words[0])]
			if current.Name, current.base = "", cmp.Or(current.base, words[0]); len(words) == 3 {
				current.Name = strings.ToLower(words[2])
			}
		}
	}
	if target = strings.ToLower(target); target != "" && target != current.Name {
		return named[target]
	}
	return current
}

// Warnings describes what a single container of the stage would lack. It returns nothing if the base image may provide that.
func (s Stage) Warnings(spec fsm.Spec) (warnings []string) {
	c := spec.Container
	if !bareImage.MatchString(s.base) {
		return nil
	}
	if !s.exposes && c.Port == 0 && len(spec.Network.Ports) == 0 {
		warnings = append(warnings, "the Dockerfile exposes no port, so the project gets no URL. If it serves HTTP, set port in kontiki.yaml, or pass --port")
	}
	kept := slices.Concat(s.volumes, mountedPaths(spec), []string{"/tmp"})
	if c.ImageVolumes == fsm.ImageVolumesFresh || len(c.Command) > 0 || strings.Contains(strings.Join(kept, ""), "$") {
		return warnings
	}
	for _, file := range findAll(`(?:^|[\s=]|sqlite3?:///|file:)(/[\w./-]+\.(?:db|sqlite3?))\b`, strings.Join(append(s.env, s.Entrypoint, s.Command), " ")) {
		if file = path.Clean(file); !slices.ContainsFunc(kept, func(dir string) bool { return within(file, path.Clean(dir)) }) {
			return append(warnings, fmt.Sprintf("no volume keeps %s, which the Dockerfile names, so changes to it are lost when the container is replaced. "+
				"If its directory holds no code, add volumes: [\"data:%s\"] to kontiki.yaml", file, path.Dir(file)))
		}
	}
	return warnings
}
