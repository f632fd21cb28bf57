package httpapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Limits on environment variables. They must be enforced here, because the values are encrypted afterwards.
const (
	maxEnvNames = 200
	maxEnvValue = 32 << 10
	maxEnv      = 128 << 10 // all names and values together; keeps a log entry below 512 KiB
)

// checkEnv rejects variables that cannot be passed to a container. field is their path in the request.
func checkEnv(field string, env map[string]string) error {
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
			return errs.New(errs.Invalid, "the value of %s contains a NUL byte or invalid UTF-8", name).WithField(at).WithHint("encode it, for example as base64")
		}
	}
	if len(env) > maxEnvNames || total > maxEnv {
		return errs.New(errs.Invalid, "the environment is too large: %d variables, %d bytes", len(env), total).WithField(field).
			WithHint("use at most %d variables and %d bytes in total", maxEnvNames, maxEnv)
	}
	return nil
}

// checkSpec applies the request's spec to base and validates the result, which has no env. field is the path of the
// spec in the request, or "" if it comes from the query.
func checkSpec(field string, in api.Spec, base fsm.Spec) (fsm.Spec, error) {
	for i, v := range in.Volumes {
		if isHostPath(v.Name) {
			return fsm.Spec{}, policyError(fmt.Sprintf("%s.volumes[%d].name", field, i))
		}
	}
	if in.Port != nil && *in.Port == 0 {
		return fsm.Spec{}, errs.New(errs.Invalid, "invalid port 0").WithField(below(field, "port")).WithHint("use 1 to 65535, or omit it to use the port that the image exposes")
	}
	if err := checkEnv(below(field, "env"), in.Env); err != nil {
		return fsm.Spec{}, err
	}
	spec := in.Over(base)
	spec.Env = nil
	for _, d := range in.Domains {
		if err := api.CheckDomain(d); err != nil {
			return spec, errs.From(err).WithField(below(field, "domains"))
		}
	}
	if err := spec.Validate(); err != nil {
		e := errs.From(err)
		return spec, e.WithField(below(field, strings.TrimPrefix(e.Field, "container.")))
	}
	return spec, nil
}

func below(field, name string) string {
	if field == "" {
		return name
	}
	return field + "." + name
}

// sealSpec encrypts the request's variables into the command. Unless the spec is complete, it also records which
// settings the request specified.
func (s *server) sealSpec(ctx context.Context, cmd *fsm.DeploymentCreate, in api.Deploy) error {
	env, err := s.sealEnv(ctx, in.Spec.Env)
	if err != nil {
		return err
	}
	cmd.Spec.Env = env
	if in.Complete {
		return nil
	}
	cmd.Requested, err = encodeRequested(in.Spec, in.Inherit != "")
	return err
}

func (s *server) sealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error) {
	if len(env) == 0 {
		return nil, nil
	}
	secrets, err := s.secrets()
	if err != nil {
		return nil, err
	}
	sealed, err := secrets.SealEnv(ctx, env)
	if err != nil {
		return nil, fmt.Errorf("encrypt the environment: %w", err)
	}
	return sealed, nil
}

func (s *server) secrets() (Secrets, error) {
	if s.Secrets == nil {
		return nil, notHere("secrets")
	}
	return s.Secrets, nil
}

// notHere returns the error for a feature that this node is not configured with.
func notHere(what string) error {
	return errs.New(errs.Unavailable, "this node has no %s", what).WithHint("use another node")
}
