package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// ParseSize parses a size from 1 byte to 1024GiB.
func ParseSize(s string) (int64, error) {
	n, err := input.Size(s)
	if err != nil || n < 1 || n > 1<<40 {
		return 0, invalid("specify bytes, or a number with KiB, MiB or GiB, up to 1024GiB", "%q is not a size", s)
	}
	return n, nil
}

func invalid(hint, format string, args ...any) error {
	return errs.New(errs.Invalid, format, args...).WithHint("%s", hint)
}

func parseDuration(s string) (fsm.Millis, error) {
	d, err := input.Duration(s)
	if err != nil {
		return 0, err
	}
	if d < 0 || d%time.Millisecond != 0 {
		return 0, invalid("use a duration such as 30s, 1m30s or 500ms", "%q is not a duration", s)
	}
	return fsm.Millis(d.Milliseconds()), nil
}

// parseCPUs parses a number of cores with at most three decimals, and returns it in thousandths of a core.
func parseCPUs(s string) (int64, error) {
	whole, part, dotted := strings.Cut(input.Trim(s), ".")
	if whole == "" && dotted {
		whole = "0"
	}
	n, err := strconv.ParseUint(whole, 10, 16)
	if err == nil && dotted {
		var fraction uint64
		fraction, err = strconv.ParseUint((part + "000")[:max(3, len(part))], 10, 16)
		n = n*1000 + fraction
	} else {
		n *= 1000
	}
	if err != nil || len(part) > 3 || dotted && part == "" || n == 0 {
		return 0, invalid("specify cores, such as 2 or 0.5, with at most three decimals", "%q is not a valid number of CPUs", s)
	}
	return int64(n), nil
}

func parseReplicas(s string) (fsm.Replicas, error) {
	if s = input.Keyword(s); s == "auto" {
		return fsm.ReplicasAuto, nil
	}
	n, err := fsm.ParseReplicas(s)
	if err != nil {
		return 0, invalid("specify a number from 1 to 1000, all or auto", "%q is not a valid number of replicas", s)
	}
	return n, nil
}

// parseVolume reads name:/path or name:/path:ro.
func parseVolume(s string) (fsm.Volume, error) {
	const hint = "use the form NAME:/container/path, and append :ro for a read-only volume"
	parts := strings.Split(s, ":")
	switch {
	case len(parts) < 2 || len(parts) > 3 || parts[0] == "" || parts[1] == "":
		return fsm.Volume{}, invalid(hint, "%q is not a valid volume mount", s)
	case strings.ContainsAny(parts[0], "/.~"):
		return fsm.Volume{}, invalid("use a named volume; host directories cannot be mounted as volumes, only under mounts in kontiki.yaml", "%q is not a valid volume name", parts[0])
	case len(parts) == 3 && parts[2] != "ro" && parts[2] != "rw":
		return fsm.Volume{}, invalid(hint, "%q is not a valid volume mode: expected ro or rw", parts[2])
	}
	return fsm.Volume{Name: parts[0], Path: parts[1], ReadOnly: len(parts) == 3 && parts[2] == "ro"}, nil
}

// parseWords splits a simple command into words. Shell syntax is rejected, because the list form states the intent
// unambiguously.
func parseWords(s string) ([]string, error) {
	if strings.ContainsAny(s, "'\"\\$&|;<>*?()`~#") {
		return nil, invalid(`use a list of arguments, such as ["sh", "-c", "…"]`, "%q contains shell syntax, but the command is not run in a shell", s)
	}
	words := strings.Fields(s)
	if len(words) == 0 {
		return nil, invalid("specify the program to run, or remove the key", "the command is empty")
	}
	return words, nil
}

// checkVariable rejects an invalid variable name. The error omits the name, which may be part of a secret.
func checkVariable(name string) error {
	if fsm.CheckEnvName("", name) != nil {
		return invalid("use NAME=VALUE. Names may contain letters, digits, underscores and dots, and must start with a letter or underscore", "invalid variable name")
	}
	return nil
}

// fromEnvironment returns the value of a variable in the caller's environment.
func fromEnvironment(name, fallback string, hasFallback bool, lookup func(name string) (string, bool)) (string, error) {
	if lookup == nil {
		return "", invalid("remove the line and store the value with kontiki env set, or run kontiki deploy <folder>, which reads the file on your machine",
			"%s refers to a local environment variable, which is not available because this file is read on a cluster node", name)
	}
	value, set := lookup(name)
	switch {
	case hasFallback && value == "":
		return fallback, nil
	case !set:
		return "", invalid(fmt.Sprintf("set the variable, or give it a default value: ${%s:-default}", name), "%s is not set in this environment", name)
	}
	return value, nil
}

// interpolate expands ${NAME} and ${NAME:-default}. $${ is a literal ${.
func interpolate(s string, lookup func(name string) (string, bool)) (string, error) {
	var out strings.Builder
	for {
		before, rest, found := strings.Cut(s, "${")
		if !found {
			out.WriteString(s)
			return out.String(), nil
		}
		if literal, ok := strings.CutSuffix(before, "$"); ok {
			out.WriteString(literal + "${")
			s = rest
			continue
		}
		out.WriteString(before)
		inside, after, closed := strings.Cut(rest, "}")
		name, fallback, hasFallback := strings.Cut(inside, ":-")
		if !closed {
			return "", invalid("use ${NAME} or ${NAME:-default}, or $${ for a literal ${", "invalid variable reference: ${ has no closing }")
		}
		if fsm.CheckEnvName("", name) != nil {
			return "", invalid("use ${NAME} or ${NAME:-default}, or $${ for a literal ${", "missing or invalid variable name after ${")
		}
		value, err := fromEnvironment(name, fallback, hasFallback, lookup)
		if err != nil {
			return "", err
		}
		out.WriteString(value)
		s = after
	}
}
