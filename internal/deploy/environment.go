package deploy

import (
	"fmt"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// CheckEnvironment returns an error if a request would replace another environment of the project without saying so.
func CheckEnvironment(s *fsm.State, project string, r api.Deploy) error {
	live := Upcoming(s, project)
	if live == nil || live.OnlyDatabases() || live.Environment == r.Environment || r.Preview || r.ReplaceEnvironment || r.Image != nil && r.Environment == "" {
		return nil
	}
	fix := "to keep it, add --environment " + live.Environment
	if r.Environment != "" {
		fix = fmt.Sprintf(`to run both, give the environment its own project in kontiki.yaml: "project: %s-%s" under environments.%[2]s`, project, r.Environment)
	}
	return errs.New(errs.Conflict, "project %q runs %s, which this deployment would replace with %s", project, environmentName(live.Environment), environmentName(r.Environment)).
		WithField("environment").WithHint("%s. To replace it, run kontiki deploy with --replace-environment", fix)
}

func environmentName(name string) string {
	if name == "" {
		return "the default environment"
	}
	return "the environment " + name
}
