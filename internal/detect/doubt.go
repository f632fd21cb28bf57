package detect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Doubt is evidence that deploying a source as its default kind would publish code or omit an application.
type Doubt struct {
	kind    fsm.ShapeKind // the default kind
	finding string
	hint    string // names the flag for each choice
}

const useAuto = "pass --build-auto or set build.auto in kontiki.yaml"

// Resolve decides a doubt by the kind of the project's live deployment, which is kept. build reports that the source must be
// built with a generated Dockerfile. If the live deployment has neither kind, the error asks for a setting. d may be nil.
func (d *Doubt) Resolve(live fsm.ShapeKind) (build bool, warnings []string, err error) {
	switch {
	case d == nil, live == fsm.ShapeCompose && d.kind == fsm.ShapeFiles: // a site never replaces services by default
		return false, nil, nil
	case live == d.kind:
		return false, []string{d.finding + "; " + d.hint}, nil
	case live == fsm.ShapeBuilt:
		return true, []string{"the source is built with a generated Dockerfile, because the live deployment was built too. Otherwise " + d.finding + "; " + d.hint}, nil
	}
	return false, nil, d.Err()
}

// Err returns the error that asks for a setting.
func (d *Doubt) Err() error {
	return &fsm.AmbiguousError{Accepts: d.kind, Err: errs.New(errs.Invalid, "cannot determine how to deploy this source: %s", d.finding).WithField("build").WithHint("%s", d.hint)}
}

// Defaults reports whether no setting selects how a source is deployed.
func Defaults(spec fsm.Spec) bool {
	b := spec.Build
	return b.Dockerfile+b.Output+b.Context == "" && !b.Auto && !b.CustomizesAuto() && !spec.Compose.IsSet()
}

// ComposeDoubt returns a doubt if tree holds an application. The caller has found that the compose file runs only images, which
// is typical of a file that is meant for development.
func ComposeDoubt(tree fs.FS, spec fsm.Spec, file string) *Doubt {
	return composeDoubt(tree, spec, file, "the %s does not run, because no service in %s builds or mounts it")
}

// ReplacementDoubt is like ComposeDoubt for any compose file, in a project whose live deployment has a generated build.
func ReplacementDoubt(tree fs.FS, spec fsm.Spec, file string) *Doubt {
	return composeDoubt(tree, spec, file, "the live %s would be replaced by the services in %s, which may be meant for development")
}

func composeDoubt(tree fs.FS, spec fsm.Spec, file, finding string) *Doubt {
	application := "application" // it may need a setting before it can be built
	if plan, err := Detect(tree, spec); err == nil {
		application += " (" + plan.Stack + ")"
	} else if errs.CodeOf(err) != errs.NoIndex || errors.Is(err, ErrUnrecognized) || errors.Is(err, errNoStart) {
		return nil
	}
	return &Doubt{fsm.ShapeCompose, fmt.Sprintf(finding, application, file),
		fmt.Sprintf("to deploy the application without those services, %s. To deploy only the services, pass -f %s or set compose in kontiki.yaml%s", useAuto, file, suggestDockerfile(tree, spec))}
}

// SuggestBuild extends the error of a default compose file if tree holds an application that can be deployed without it.
func SuggestBuild(failed error, tree fs.FS, spec fsm.Spec) error {
	ambiguous, _ := failed.(*fsm.AmbiguousError)
	if errs.CodeOf(failed) != errs.Invalid || !Defaults(spec) || ambiguous != nil && errs.From(failed).Field == "build" { // a doubt has that hint
		return failed
	}
	plan, err := Detect(tree, spec)
	if err != nil {
		return failed
	}
	e := *errs.From(failed)
	extended := e.WithHint("%s. If the compose file is only for development, deploy the application (%s) without it: %s%s", e.Hint, plan.Stack, useAuto, suggestDockerfile(tree, spec))
	if ambiguous != nil { // the live deployment may still decide it
		return &fsm.AmbiguousError{Accepts: ambiguous.Accepts, Err: extended}
	}
	return extended
}

// suggestDockerfile returns a sentence that names a Dockerfile with another name at the top of the build context, or "".
func suggestDockerfile(tree fs.FS, spec fsm.Spec) string {
	p := project{tree: &limitedTree{tree: tree}, dir: cmp.Or(spec.Build.Context, ".")}
	return nameDockerfile(p.dir, p.glob("Containerfile", "Dockerfile.*", "*.Dockerfile"))
}

// nameDockerfile is like suggestDockerfile for the paths of the files in dir.
func nameDockerfile(dir string, names []string) string {
	i := slices.IndexFunc(names, func(name string) bool { return path.Dir(name) == "." && isDockerfile(name) && !isForDevelopment(name) })
	if i < 0 {
		return ""
	}
	return ". If " + errs.Clip(path.Join(dir, names[i])) + " builds the application, you can set build.dockerfile in kontiki.yaml to it instead"
}

// ProcfileOf returns the path of the Procfile that belongs to a spec's build.
func ProcfileOf(spec fsm.Spec) string { return path.Join(spec.Build.Context, "Procfile") }

// UnusedProcfile returns a warning about the processes of a Procfile that do not run because the source has a Dockerfile.
func UnusedProcfile(text, dockerfile string, spec fsm.Spec) []string {
	processes, _ := parseProcfile(text) // a file that cannot be parsed belongs to another tool
	stage := ParseStage(dockerfile, spec.Build.Target)
	var names, fixes []string
	for _, p := range processes {
		fix := "run workers as services of a compose file"
		switch c := spec.Container; {
		case p.Name == Web && (len(c.Runtime.Entrypoint) > 0 || len(c.Command) > 0 && stage.commandSetting("") == "command"), p.Name == "release" && len(c.Release) > 0, p.Name == "console", p.Name == "rake":
			continue
		case p.Name == Web && stage.runs(p.Command):
			continue
		case p.Name == Web:
			fix = fmt.Sprintf("set %q in kontiki.yaml to replace the image's command", stage.commandSetting(""))
		case p.Name == "release":
			fix = `set "release" in kontiki.yaml`
		}
		if names = append(names, p.Name); !slices.Contains(fixes, fix) {
			fixes = append(fixes, fix)
		}
	}
	if len(names) == 0 {
		return nil
	}
	advice := " To use them, " + strings.Join(fixes, "; ") + "."
	if stage.lacksSource(dockerfile) || len(stage.copies) > 0 && stage.copiesOnlyManifests(dockerfile) { // the commands would not find the application
		advice = ""
	}
	return []string{fmt.Sprintf("the source has a Dockerfile, so these lines of its Procfile are ignored: %s.%s To use the Procfile instead of the Dockerfile, %s",
		errs.ClipTo(strings.Join(names, ", "), 200), advice, useAuto)}
}

// runs reports whether a shell command is the stage's own, apart from quotes and the shell that starts it.
func (s Stage) runs(command string) bool {
	plain := func(command string) string {
		words := strings.FieldsFunc(command, func(r rune) bool { return strings.ContainsRune(" \t[]{}\"',", r) })
		command = strings.NewReplacer("$ ", "$", "npm run start", "npm start").Replace(strings.Join(words, " "))
		return find(`^(?:(?:/bin/)?(?:ba)?sh -c )?(?:exec )?(.*)`, command)
	}
	return plain(command) == plain(s.Command) || plain(command) == plain(s.Entrypoint+" "+s.Command)
}
