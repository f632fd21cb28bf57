package deploy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// PromotionRequest is the value of fsm.Origin.Requested for a promotion, which requests no settings.
const PromotionRequest = `{"inherited":true,"promoted":true}`

// HasPromotedSource reports whether the source of d came from another project. Its project file may then have been written
// for the CLI, and refer to variables and env files on a user's machine.
func HasPromotedSource(d *fsm.Deployment) bool {
	var r requested
	return json.Unmarshal(d.Requested, &r) == nil && r.Promoted
}

// PromotedSource returns the source for the command that promotes from to a project. The project keeps its own registry
// credential if that is valid for the image. Otherwise it must be allowed to use the credential of from.
func PromotedSource(s *fsm.State, from *fsm.Deployment, project string) (fsm.Source, error) {
	source := from.Source
	if source.Git != nil {
		git := *source.Git
		source = fsm.Source{Type: fsm.SourceGit, Label: source.Label, Git: &git}
		if s.CheckSource(project, source) != nil {
			git.Credential = "" // the repository is not cloned again
		}
	}
	if source.Image != nil {
		image := *source.Image
		source.Image, image.Credential = &image, registryCredential(s, project)
		if image.Credential == "" || s.CheckSource(project, source) != nil {
			image.Credential = from.Source.Image.Credential
		}
		if c := s.Credential(image.Credential); c != nil && !c.Serves(project) {
			return source, errs.New(errs.Policy, "the image requires credential %q, which project %q is not allowed to use", c.Name, project).WithField("image.credential").
				WithHint("deploy an image from %s to %s with its own --credential first, or ask an operator to list all projects that need this one: kontiki credential allow %s --project %s --project %s",
					c.Server, project, c.Name, from.Project, project)
		}
	}
	return source, nil
}

// registryCredential returns the name of the credential for the image of the project's Upcoming deployment, or "".
func registryCredential(s *fsm.State, project string) string {
	if d := Upcoming(s, project); d != nil && d.Source.Image != nil {
		return d.Source.Image.Credential
	}
	return ""
}

// DockerfileOf returns the path of a build's Dockerfile in its source.
func DockerfileOf(b fsm.Build) string {
	return cmp.Or(b.Dockerfile, path.Join(b.Context, "Dockerfile"))
}

// BuildDifference returns why an image that was built with the settings from cannot stand in for a build of the same source with
// the settings to, or "" if it can. dockerfile is the content of DockerfileOf(to), or nil if the source has no such file.
func BuildDifference(from, to fsm.Build, dockerfile []byte) string {
	text := bytes.ToLower(dockerfile)
	keys := slices.DeleteFunc(fsm.Spec{Build: from}.ChangedKeys(fsm.Spec{Build: to}), func(key string) bool {
		return slices.Contains([]string{"build.credential", "build.ssh", "build.no_cache"}, key)
	})
	switch {
	case len(keys) > 0:
		return "the projects differ in " + strings.Join(keys, ", ")
	case dockerfile == nil || to.Auto:
		return "a generated build receives the project's variables and settings"
	case bytes.Contains(text, []byte("mount")) && bytes.Contains(text, []byte("secret")):
		return "the Dockerfile can read the project's variables as secrets"
	}
	return ""
}

// Promotion is a deployment of another project, and the draft that releases it.
type Promotion struct {
	From *fsm.Deployment
	Draft
	FromFile   api.Spec // the project file, resolved for the environment of From
	Overridden []string // variables whose live value the project file replaces
	Dockerfile []byte   // as for BuildDifference
}

// Changes returns what the promotion builds, and warns of what From has but the other project does not get.
func (p Promotion) Changes(s *fsm.State) []api.PlanChange {
	changes := []api.PlanChange{{Action: api.PlanAdd, Kind: api.ChangeSetting, Message: p.images()}}
	warn := func(kind api.ChangeKind, names []string, format string) {
		if len(names) > 0 {
			changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: kind, Warning: true,
				Message: fmt.Sprintf(format, p.From.Project, p.Next.Project, strings.Join(names, ", "))})
		}
	}
	warn(api.ChangeVariable, p.missingVariables(s), "%s has variables that %s does not have: %s")
	warn(api.ChangeVariable, p.Overridden, "the kontiki.yaml of %s replaces the values that %s has for these variables: %s")
	warn(api.ChangeSetting, p.missingSettings(), "%s has settings from flags or edits that %s does not get: %s")
	if p.dropsAccess() && s.ActiveOf(s.Project(p.Next.Project)) == nil { // otherwise it is public already, or the plan shows the removal
		changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeSetting, Warning: true, Message: fmt.Sprintf(
			"the access rules of %s are not promoted, so %s will be public; to restrict it, create it with kontiki deploy", p.From.Project, p.Next.Project)})
	}
	warn(api.ChangeSetting, p.statefulImages(s), "the images of %s replace those that %s runs on the volumes of these services; back them up if an image may be older: %s")
	if image := p.Next.Source.Image; image != nil && image.Credential != "" && image.Credential != registryCredential(s, p.Next.Project) {
		warn(api.ChangeSetting, []string{image.Credential}, "%[2]s has no credential for the image's registry, and will use the credential of %[1]s: %[3]s")
	}
	if slices.ContainsFunc(slices.Collect(maps.Keys(p.From.Spec.Env)), func(name string) bool { return strings.HasPrefix(name, fsm.SentFileVariable("")) }) {
		changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeVariable, Warning: true, Message: fmt.Sprintf(
			"the env files, configs and secrets that were uploaded to %s are not promoted: %s keeps its own, until you deploy a folder to it", p.From.Project, p.Next.Project)})
	}
	return changes
}

// statefulImages returns the live services with exclusive volumes that would get another image from a registry.
func (p Promotion) statefulImages(s *fsm.State) (names []string) {
	project := s.Project(p.Next.Project)
	if project == nil {
		return nil
	}
	for _, live := range s.ActiveWorkloads(project) {
		from := s.Workload(p.From, live.Service)
		if live.Attached == "" && live.Spec.Exclusive() && from != nil && from.Source.Image != nil && !from.SameImage(live) {
			names = append(names, live.DisplayName())
		}
	}
	return slices.Compact(names)
}

func (p Promotion) images() string {
	switch from := p.From; {
	case hasNamedServices(from):
		return "run the same images, except that a service is built again if its build settings differ or its build can read variables; the services are checked only during the deployment"
	case !from.IsImage():
		return "publish the site from the same source"
	case from.Source.Image != nil:
		return "run the same image of " + from.Source.Image.Reference
	}
	if why := BuildDifference(p.From.Spec.Build, p.Next.Spec.Build, p.Dockerfile); why != "" {
		return "build the same source again, because " + why
	}
	return "run the same image, without a build"
}

// missingVariables returns the variables of From, including the URLs of its databases, that the draft lacks.
func (p Promotion) missingVariables(s *fsm.State) []string {
	env := withoutFiles(p.From.Spec.Env)
	for _, w := range s.AttachedDatabases(p.Next.Project) {
		delete(env, w.Variable())
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool {
		_, has := p.Next.Spec.Env[name]
		return has || isGenerated(p.From, name)
	})
}

// DroppedVariables returns a warning if d makes a preview live without variables that the preview has. It omits those from the
// project file and generated ones, which d gets when it is built.
func DroppedVariables(preview, d *fsm.Deployment) []api.PlanChange {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(withoutFiles(preview.Spec.Env))), func(name string) bool {
		_, has := d.Spec.Env[name]
		return has || preview.SetBy[fsm.EnvKey(name)] == fsm.SetByFile || isGenerated(preview, name)
	})
	if !preview.Preview || len(names) == 0 {
		return nil
	}
	return []api.PlanChange{{Action: api.PlanRemove, Kind: api.ChangeVariable, Warning: true,
		Message: "omit the variables that only the preview has: " + strings.Join(names, ", ") + "; to keep one, store it with kontiki env set"}}
}

// isGenerated reports whether a variable of d is generated for a template. Each project gets its own value.
func isGenerated(d *fsm.Deployment, name string) bool {
	return d.VariableUse != nil && strings.HasPrefix(name, "SERVICE_")
}

// missingSettings returns the settings that From has apart from its project file, and that the draft leaves at their defaults.
func (p Promotion) missingSettings() []string {
	spec, _ := declared(p.From)
	custom, own := spec.ChangedKeys(fsm.DefaultSpec()), p.Next.Spec.ChangedKeys(fsm.DefaultSpec())
	return slices.DeleteFunc(spec.ChangedKeys(p.FromFile.WithDefaults()), func(key string) bool {
		ofEnvironment := key == "domains" || key == "replicas" || key == "network.private" || strings.HasPrefix(key, "access.")
		return ofEnvironment || !slices.Contains(custom, key) || slices.Contains(own, key)
	})
}

// dropsAccess reports whether From has access rules that are not in a stored project file, and the draft has none.
func (p Promotion) dropsAccess() bool {
	return p.From.Spec.Edge.Access.Restricted() && !p.FromFile.WithDefaults().Edge.Access.Restricted() && !p.Next.Spec.Edge.Access.Restricted()
}
