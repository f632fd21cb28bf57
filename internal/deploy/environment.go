package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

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

// revertedByPush warns if next gives a project another environment than its webhook deploys. live may be nil.
func revertedByPush(p *fsm.Project, live, next *fsm.Deployment) []api.PlanChange {
	if p.Hook == nil || p.Hook.Environment == next.Environment || next.Source.Type == fsm.SourceImage && next.Environment == "" ||
		live != nil && !live.OnlyDatabases() && live.Environment == next.Environment {
		return nil
	}
	return []api.PlanChange{{Action: api.PlanUpdate, Kind: api.ChangeSetting, Warning: true,
		Message: fmt.Sprintf("the next git push replaces %s with %s, including its access rules and variables. To prevent that, change the webhook with kontiki webhook set",
			environmentName(next.Environment), environmentName(p.Hook.Environment))}}
}

// CheckPreviewEnvironment returns an error if promoting a preview would give the project the variables or data of another
// environment. same compares two values of a variable.
func CheckPreviewEnvironment(s *fsm.State, preview *fsm.Deployment, same func(name string, a, b fsm.Sealed) bool) error {
	live := Upcoming(s, preview.Project)
	if CheckEnvironment(s, preview.Project, api.Deploy{Environment: preview.Environment, Image: preview.Source.Image}) == nil {
		return nil
	}
	var foreign []string
	for _, w := range s.Workloads(preview) {
		if w.Attached == "" {
			foreign = append(foreign, foreignValues(s, preview, w, cmp.Or(s.Workload(live, w.Service), live), same)...)
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	slices.Sort(foreign)
	deploy := "kontiki deploy --project " + live.Project
	if live.Environment != "" {
		deploy += " --environment " + live.Environment
	}
	return errs.New(errs.Conflict, "project %q runs %s, and preview #%d would bring in values of %s: %s", live.Project, environmentName(live.Environment),
		preview.Number, environmentName(preview.Environment), strings.Join(slices.Compact(foreign), ", ")).WithField("environment").
		WithHint("in the preview's source folder, run `%s`. To use the preview's values, run `kontiki rollback %s --to %d --replace-environment`", deploy, live.Project, preview.Number)
}

// foreignValues names the variables, build arguments and volumes that w, a workload of the preview, would change in the live workload.
// Every environment includes the default one, so what that only adds does not count.
func foreignValues(s *fsm.State, preview, w, live *fsm.Deployment, same func(name string, a, b fsm.Sealed) bool) (out []string) {
	p, overlay := s.Project(preview.Project), preview.Environment != ""
	env, current := w.OwnEnv(), live.OwnEnv()
	if w.Service == "" {
		env, current = s.CurrentEnv(p, w), s.CurrentEnv(p, live)
	} else { // a promotion declares the service again, with the live variables in place of the preview's
		maps.DeleteFunc(env, func(name string, value fsm.Sealed) bool {
			return same(name, value, preview.Spec.Env[name]) && preview.SetBy[fsm.EnvKey(name)] != fsm.SetByFile
		})
	}
	for name, value := range env {
		switch now, has := current[name]; {
		case !has && !overlay, same(name, value, now), same(name, value, p.Env[name]):
		case strings.HasPrefix(name, fsm.PrivateVariable("")):
			out = append(out, "a config or secret")
		default:
			out = append(out, "variable "+name)
		}
	}
	for name, value := range w.Spec.Build.Args {
		if now, has := live.Spec.Build.Args[name]; value != now && (has || overlay) {
			out = append(out, "build argument "+name)
		}
	}
	if w.HasPreviewVolumes() { // they have other names in the promotion, where fsm.State.CheckVolumeChange compares them
		return out
	}
	for _, v := range w.Spec.Container.NamedVolumes() {
		if slices.ContainsFunc(live.Spec.Container.Volumes, func(now fsm.Volume) bool { return now.Path == v.Path && now.Name != v.Name }) {
			out = append(out, "volume "+v.Name)
		}
	}
	return out
}

func environmentName(name string) string {
	if name == "" {
		return "the default environment"
	}
	return "the environment " + name
}
