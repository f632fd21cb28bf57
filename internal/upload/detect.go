package upload

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/detect"
	"kontiki/internal/source"
)

// Detect returns the plan for a generated build of a folder, based on the files that would be uploaded.
func Detect(folder *source.Folder, spec api.Spec) (*detect.Plan, error) {
	return detectFolder(folder, specForDetection(spec))
}

func detectFolder(folder *source.Folder, spec fsm.Spec) (*detect.Plan, error) {
	return detect.Detect(folder.Checkout(detect.Excludes), spec)
}

// specForDetection applies the defaults, and keeps only the names of the variables.
func specForDetection(spec api.Spec) fsm.Spec {
	complete := spec.WithDefaults()
	complete.Env = map[string]fsm.Sealed{}
	for name := range spec.Env {
		complete.Env[name] = fsm.Sealed{}
	}
	return complete
}

// scanDetected selects the files for a generated build. It reports false if the folder is deployed in another way.
func (c *Content) scanDetected(folder *source.Folder, spec fsm.Spec, composeFiles []string) (bool, error) {
	if !detect.Applies(spec, folder.Has, composeFiles != nil, folder.Unbuilt()) {
		return false, nil
	}
	b := spec.Build
	requested := b.Auto || b.CustomizesAuto()
	if c.Inherits && !requested { // the inherited settings may name a Dockerfile or an output directory
		return false, nil
	}
	if !requested && b.Context == "" && c.deploysSubfolder(folder) {
		return false, nil
	}
	plan, err := detectFolder(folder, spec)
	switch {
	case err == nil:
	case requested, b.Context != "":
		return false, err
	case errors.Is(err, detect.ErrUnrecognized), folder.Has("index.html"):
		checkout := folder.Checkout(detect.Excludes) // without the files that Git ignores, which only the node examines
		c.noStack = errors.Is(err, detect.ErrUnrecognized) && detect.Recognizes(func(name string) bool {
			_, err := fs.Stat(checkout, name)
			return err == nil
		})
		return false, nil
	default:
		return false, err
	}
	if requested {
		composeFiles = nil
	} else if unused := source.UnusedCompose(composeFiles); unused != "" && b.Context == "" {
		c.Warnings = append(c.Warnings, unused)
	}
	return true, c.selectDetected(folder, plan, composeFiles)
}

// selectDetected selects the files for a plan, except for the given compose files.
func (c *Content) selectDetected(folder *source.Folder, plan *detect.Plan, composeFiles []string) error {
	var envFiles []string
	c.selection = &source.Selection{Tracked: true, Omit: func(name string) bool {
		if strings.HasPrefix(path.Base(name), ".env") && detect.Excludes(name) {
			envFiles = append(envFiles, name)
		}
		// The node would choose the compose file of an unbuilt site if the project runs its services.
		return detect.Excludes(name) || slices.Contains(composeFiles, name)
	}}
	files, excluded, err := folder.ListCompose(*c.selection, c.EnvFiles...)
	if err != nil {
		return err
	}
	c.Detected, c.Kind, c.Files, c.Excluded, c.LFSPointers = plan, fsm.ArtifactImage, len(files), excluded, source.Pointers(c.Path, files)
	if plan.Output != "" {
		c.Kind = fsm.ArtifactStatic
	}
	for _, f := range files {
		c.Bytes += f.Size
	}
	for _, name := range envFiles {
		used := slices.ContainsFunc(c.EnvFiles, func(file string) bool { return filepath.Base(file) == path.Base(name) })
		if !used && !slices.Contains([]string{".example", ".sample", ".template", ".dist", ".test", ".envrc"}, path.Ext(name)) {
			c.Warnings = append(c.Warnings, name+" is not uploaded; to use its variables, pass --env-file "+name+" or run kontiki env set"+envFileRisks(folder, name))
		}
	}
	return nil
}

// envFileRisks returns the sentences that name the variables of an env file that are unfit for production, or "".
func envFileRisks(folder *source.Folder, file string) (advice string) {
	if info, err := folder.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > 1<<20 { // reading a named pipe would block
		return ""
	}
	text, _ := fs.ReadFile(folder, file) // errors are reported if the file is used
	env, _ := config.ParseComposeEnvFile(file, text, nil, nil, func(string) {})
	if modes := detect.DevelopmentModes(env); len(modes) > 0 {
		advice = ". The file selects a development or debug mode, so first set a production value for " + errs.Clip(strings.Join(modes, ", "))
	}
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool {
		return env[name] == "" || !detect.IsOwnSecret(name)
	})
	// A folder without a .gitignore may not be shared at all.
	if _, err := fs.Stat(folder.Checkout(func(string) bool { return false }), file); err == nil && len(keys) > 0 && folder.Has(".gitignore") {
		advice += ". This folder's .gitignore does not match the file; if it was committed, use a new secret for " + errs.Clip(strings.Join(keys, ", "))
	}
	return advice
}

// deploysSubfolder reports whether the folder's only entry is a folder that is deployed as it is, although it has the marker of a
// stack. An example is public/ with index.html and index.php.
func (c *Content) deploysSubfolder(folder *source.Folder) bool {
	if !detect.Recognizes(folder.Has) || detect.Recognizes(func(name string) bool { return path.Dir(name) == "." && folder.Has(name) }) {
		return false
	}
	files, _, err := source.List(c.Path, "", c.EnvFiles...)
	if err == nil {
		_, err = source.SurveyFolder(c.Path, files).Decide("", "")
	}
	return err == nil
}

// resolve settles a doubt about the folder's kind. It reports whether the folder is now scanned for a generated build.
func (c *Content) resolve(doubt *detect.Doubt, folder *source.Folder, spec fsm.Spec) (bool, error) {
	build, warnings, err := doubt.Resolve(c.Live.Kind)
	if build {
		plan, err := detectFolder(folder, spec)
		if err != nil {
			return false, doubt.Err()
		}
		c.Bytes, c.Warnings = 0, warnings
		return true, c.selectDetected(folder, plan, source.FindCompose(folder.Has))
	}
	c.Warnings = append(c.Warnings, warnings...)
	return false, err
}

// checkSite rejects a new site that would publish source code.
func (c *Content) checkSite(folder *source.Folder, spec fsm.Spec) error {
	if c.Inherits || !detect.Defaults(spec) {
		return nil
	}
	if kind, _ := source.SurveyFolder(c.Path, c.listed).Decide("", ""); kind != source.KindSite {
		return nil
	}
	doubt, err := detect.SiteDoubt(source.FolderFiles(c.Path, c.listed))
	if err == nil {
		_, err = c.resolve(doubt, folder, spec)
	}
	return err
}

// warnOfProcfile adds a warning if a folder with a Dockerfile also has a Procfile.
func (c *Content) warnOfProcfile(folder *source.Folder, spec fsm.Spec) {
	if name := detect.ProcfileOf(spec); c.dockerfile != "" && folder.Has(name) {
		text, _ := fs.ReadFile(folder, name) // an unreadable file is not used either
		dockerfile, _ := fs.ReadFile(folder, c.dockerfile)
		c.Warnings = append(c.Warnings, detect.UnusedProcfile(string(text), string(dockerfile), spec)...)
	}
}

// warnOfDockerfile points out what the first deployment of a Dockerfile would lack.
func (c *Content) warnOfDockerfile(folder *source.Folder, spec fsm.Spec, env map[string]string) {
	if c.dockerfile != "" && !c.Inherits && c.Live.Kind == "" {
		text, _ := fs.ReadFile(folder, c.dockerfile) // checkDockerfile reports an error
		c.Warnings = append(c.Warnings, detect.ParseStage(string(text), spec.Build.Target).Warnings(spec)...)
		c.Warnings = append(c.Warnings, detect.SourceWarnings(string(text), folder, spec, env)...)
	}
}

// checkDeployable rejects a folder in which the build node would find nothing to deploy. It reports whether the node will
// detect the stack, as it does for a folder whose only entry is the application's folder.
func (c *Content) checkDeployable(survey source.Survey, build fsm.Build) (detected bool, err error) {
	if _, err = survey.Decide(build.Dockerfile, build.Output); errs.CodeOf(err) != errs.NoIndex || build.Dockerfile+build.Output != "" {
		return false, nil
	}
	if detect.Recognizes(survey.Has) && !c.noStack {
		return true, nil
	}
	if c.Inherits {
		return false, nil
	}
	return false, detect.Unrecognized(err, survey.Names())
}
