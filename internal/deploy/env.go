package deploy

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"kontiki/errs"
	"kontiki/fsm"
)

// Limits on environment variables. They must be enforced here, because the values are encrypted afterwards.
const (
	maxEnvNames = 200
	maxEnvValue = 32 << 10
	maxEnv      = 128 << 10 // all names and values together; keeps a log entry below 512 KiB
)

// AddFilesThatFit adds optional copies of files to a request's variables. It omits any that would make the request invalid, or take more
// than half of the room for variables.
func AddFilesThatFit(env, files map[string]string) {
	size := 0
	for _, name := range slices.Sorted(maps.Keys(files)) {
		env[name] = files[name]
		if CheckEnv("env", env) != nil || size+len(files[name]) > maxEnv/2 {
			delete(env, name)
		}
		size += len(env[name])
	}
}

// CheckEnv rejects variables that cannot be passed to a container. field is their path in the request.
func CheckEnv(field string, env map[string]string) error {
	names := make([]string, 0, len(env))
	total := 0
	for name, value := range env {
		names = append(names, name)
		total += len(name) + len(value)
	}
	slices.Sort(names) // report errors in a deterministic order
	for _, name := range names {
		at := field + "." + errs.Clip(name)
		if err := fsm.CheckEnvName(at, name); err != nil {
			return err
		}
		switch value := env[name]; {
		case len(value) > maxEnvValue:
			return errs.New(errs.Invalid, "the value of %s is too long (%d bytes)", name, len(value)).WithField(at).WithHint("use at most %d bytes", maxEnvValue)
		case strings.ContainsRune(value, 0) || !utf8.ValidString(value):
			return errs.New(errs.Invalid, "the value of %s contains a NUL byte or invalid UTF-8", name).WithField(at).WithHint("encode the value, for example as base64")
		}
	}
	if len(env) > maxEnvNames || total > maxEnv {
		return errs.New(errs.Invalid, "the environment is too large: %d variables, %d bytes", len(env), total).WithField(field).
			WithHint("use at most %d variables and %d bytes in total", maxEnvNames, maxEnv)
	}
	return nil
}
