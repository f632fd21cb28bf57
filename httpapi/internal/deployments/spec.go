package deployments

import (
	"cmp"
	"fmt"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/deploy"
	"kontiki/internal/jobs/cron"
)

// checkSpec applies the request's spec to base and validates the result, which has no environment variables. field is
// the path of the spec in the request, or "" if it comes from the query.
func checkSpec(field string, in api.Spec, base fsm.Spec) (fsm.Spec, error) {
	for i, v := range in.Volumes {
		if rest.IsHostPath(v.Name) {
			return fsm.Spec{}, rest.PolicyError(fmt.Sprintf("%s.volumes[%d].name", field, i))
		}
	}
	if in.Port != nil && *in.Port == 0 {
		return fsm.Spec{}, errs.New(errs.Invalid, "invalid port 0").WithField(below(field, "port")).WithHint("use 1 to 65535, or omit it to use the port that the image exposes")
	}
	if err := deploy.CheckEnv(below(field, "env"), in.Env); err != nil {
		return fsm.Spec{}, err
	}
	spec := in.Over(base)
	spec.Env = nil
	for _, d := range in.Domains {
		if err := api.CheckDomain(d); err != nil {
			return spec, errs.From(err).WithField(below(field, "domains"))
		}
	}
	if err := cmp.Or(spec.Validate(), cron.Check(spec.Jobs...)); err != nil {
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
