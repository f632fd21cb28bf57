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

// The limits of an environment. It is sealed afterwards, so nobody behind the door can look at it any more.
const (
	maxEnvNames = 200
	maxEnvValue = 32 << 10
	maxEnv      = 128 << 10 // all names and values together: an entry of the log stays below 512 KiB
)

// checkEnv refuses an environment that no container could be given. field is where it stands in the request.
func checkEnv(field string, env map[string]string) error {
	names := make([]string, 0, len(env))
	total := 0
	for name, value := range env {
		names = append(names, name)
		total += len(name) + len(value)
	}
	slices.Sort(names) // the least of several bad ones is named
	for _, name := range names {
		at := field + "." + errs.Clip(name)
		if err := fsm.CheckEnvName(at, name); err != nil {
			return err
		}
		switch value := env[name]; {
		case len(value) > maxEnvValue:
			return errs.New(errs.Invalid, "the value of %s has %d bytes", name, len(value)).WithField(at).WithHint("keep it to %d", maxEnvValue)
		case strings.ContainsRune(value, 0) || !utf8.ValidString(value):
			return errs.New(errs.Invalid, "the value of %s has a zero byte or is not UTF-8", name).WithField(at).WithHint("encode it, for example as base64")
		}
	}
	if len(env) > maxEnvNames || total > maxEnv {
		return errs.New(errs.Invalid, "the environment has %d variables of %d bytes", len(env), total).WithField(field).
			WithHint("give at most %d variables with %d bytes in total", maxEnvNames, maxEnv)
	}
	return nil
}

// checkSpec gives the spec of a request over base, without env, and refuses what makes no sense. field is where
// the spec stands in the request, "" for a query.
func checkSpec(field string, in api.Spec, base fsm.Spec) (fsm.Spec, error) {
	for i, v := range in.Volumes {
		if isHostPath(v.Name) {
			return fsm.Spec{}, againstPolicy(fmt.Sprintf("%s.volumes[%d].name", field, i))
		}
	}
	if in.Port != nil && *in.Port == 0 {
		return fsm.Spec{}, errs.New(errs.Invalid, "port is 0").WithField(below(field, "port")).WithHint("give 1 to 65535, or leave it out to use the one that the image exposes")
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

// sealSpec puts the environment of a request into its spec, and keeps what was asked for beside it unless that was all.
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
		return nil, fmt.Errorf("seal the environment: %w", err)
	}
	return sealed, nil
}

func (s *server) secrets() (Secrets, error) {
	if s.Secrets == nil {
		return nil, notHere("secrets")
	}
	return s.Secrets, nil
}

// notHere says that the node that answers was not given what it takes.
func notHere(what string) error {
	return errs.New(errs.Unavailable, "this node has no %s", what).WithHint("ask another node")
}
