package compose

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/detect"
)

// idleCommand matches the commands of containers that a developer opens a shell in.
var idleCommand = regexp.MustCompile(`^(cat|sleep inf(inity)?|tail -[fF] /dev/null)$`)

// developmentName matches the names of build stages and Dockerfiles.
var developmentName = regexp.MustCompile(`(?i)(^|[/_.-])dev(elop(ment)?)?($|[/_.-])`)

// dockerfile returns the text of the service's Dockerfile. It is empty if there is none, or if the file cannot be read.
func (s *service) dockerfile() string {
	if s.out.Image != nil || !inTree(s.spec.Build.Dockerfile) {
		return ""
	}
	text, _ := readRegular(s.tree, s.spec.Build.Dockerfile, MaxSealedFile) // build reports a missing file
	return string(text)
}

// developmentServer returns the development server that the service runs, as far as the source shows it, and the key that decides it.
func (s *service) developmentServer(image detect.Stage) (server, key string) {
	entrypoint, command, key := image.Entrypoint, image.Command, "build"
	if s.in.Entrypoint != nil {
		entrypoint, command, key = strings.Join(s.in.Entrypoint, " "), "", "entrypoint"
	}
	if s.in.Command != nil {
		if command = strings.Join(s.in.Command, " "); detect.DevelopmentServer(entrypoint, "") == "" {
			key = "command"
		}
	}
	var manifest []byte
	if s.out.Image == nil {
		manifest, _ = readRegular(s.tree, path.Join(s.spec.Build.Context, "package.json"), MaxSealedFile) // the file is optional
	}
	server = detect.DevelopmentServer(entrypoint+" "+command, string(manifest))
	if server == "" && s.out.Image == nil {
		server = detect.ScriptServer(s.tree, s.spec.Build.Context, entrypoint, command)
	}
	if server == "" && entrypoint == "" && s.in.Build == nil && strings.HasPrefix(command, "serve") { // a tool's image has the tool as its entrypoint
		tool, _, _ := strings.Cut(path.Base(s.in.Image), ":")
		server = detect.DevelopmentServer(tool+" "+command, "")
	}
	return server, key
}

// warnOfDevelopment points out a compose file that is meant for development, although it runs the application.
func (s *service) warnOfDevelopment() {
	image := detect.ParseStage(s.dockerfile(), s.spec.Build.Target)
	server, key := s.developmentServer(image)
	target := cmp.Or(s.spec.Build.Target, image.Name)
	switch dockerfile := s.spec.Build.Dockerfile; {
	case server != "" && s.usesSource():
		s.warn(s.at(key), "%q runs a development server. Use a production command, %s", server, s.alternatives())
	case !s.compose.Worker && s.in.Entrypoint == nil && image.Entrypoint == "" && idleCommand.MatchString(strings.Join(s.in.Command, " ")):
		s.warn(s.at("command"), "the command only keeps the container running, so nothing listens on its port. Start the application, %s", s.alternatives())
	case developmentName.MatchString(target):
		s.warn(s.at("build", "target"), "the stage %q is meant for development. Build a production stage, %s", target, s.alternatives())
	case s.out.Image == nil && !s.isDatastore() && developmentName.MatchString(path.Base(dockerfile)):
		s.warn(s.at("build", "dockerfile"), "%s is meant for development. Use a production Dockerfile, %s", dockerfile, s.alternatives())
	}
	for _, v := range s.in.Volumes {
		if v.Type == "bind" && s.in.Build != nil && !s.compose.Worker && inTree(path.Clean(v.Source)) && settingsName.MatchString(path.Base(v.Target)) && developmentName.MatchString(path.Dir(v.Source)) {
			s.warn(s.at("volumes"), "%s is meant for development, and may have a fixed key or turn off authentication. Mount settings for production", path.Clean(v.Source))
		}
	}
	const advice = "the service is %s and runs in a development or debug mode, which can reveal code and secrets. Set a production value for %s"
	env, at := map[string]string{}, s.at("environment")
	if s.in.Build != nil {
		env = image.FromArguments(s.in.Build.Args.ToMapping())
	}
	if maps.Copy(env, s.out.Env); len(detect.DevelopmentModes(s.out.Env)) == 0 {
		at = s.at("build", "args")
	}
	switch modes := strings.Join(detect.DevelopmentModes(env), ", "); {
	case modes == "":
	case !s.compose.Worker:
		s.warn(at, advice, "public", modes)
	case s.in.Build != nil && !s.out.OneShot && !s.isDatastore() && slices.ContainsFunc(s.services, func(front *service) bool { return !front.compose.Worker && front.dependsOn(s) }):
		s.warn(at, advice, "behind a public service", modes)
	}
}

// warnOfImage points out a build that fails, unsafe settings in a public service's source, and data outside the service's volumes.
func (s *service) warnOfImage() {
	dockerfile := s.dockerfile()
	if dockerfile == "" {
		return
	}
	var volumes, mounts, kept []string
	for _, v := range s.in.Volumes {
		if mounts = append(mounts, v.Target); v.Type == "volume" && !v.ReadOnly {
			volumes = append(volumes, v.Target)
		}
		if v.Type != "bind" || path.Clean(v.Source) != s.spec.Build.Context { // a deployment replaces the copy of the source
			kept = append(kept, v.Target)
		}
	}
	moved, unreported := detect.ParseStage(dockerfile, s.spec.Build.Target).MovedData(s.out.Env, volumes, mounts), maps.Clone(s.out.Env)
	maps.DeleteFunc(unreported, func(name, _ string) bool { return slices.Contains(moved, name) })
	if !s.out.OneShot && (!s.compose.Worker || s.in.Command == nil) { // other services usually repeat the application's image
		for _, warning := range detect.ServiceWarnings(dockerfile, s.tree, *s.spec, unreported, kept, s.takenVolumeNames()) {
			s.warn(s.at("build"), "%s", warning)
		}
	}
	if !s.compose.Worker {
		notes, warnings := detect.ServiceSettings(dockerfile, s.tree, s.spec.Build, s.out.Env, mounts)
		for _, note := range notes {
			s.note(s.at("build"), "%s", note)
		}
		for _, warning := range warnings {
			s.warn(s.at("build"), "%s", warning)
		}
	}
	for _, name := range moved {
		s.warn(s.at("environment"), "%s overrides the Dockerfile's path in a volume with one that no volume keeps, so that data is lost when the container is replaced. "+
			"Remove the variable, or set it to a path in a volume. If the project is live, first save the files with kontiki exec", name)
	}
}

// warnOfServedFiles points out private files in a folder that a public service mounts as Apache's document root.
func (s *service) warnOfServedFiles() {
	configured := slices.ContainsFunc(s.in.Volumes, func(v types.ServiceVolumeConfig) bool { return strings.HasPrefix(v.Target, "/etc/apache2") })
	if s.compose.Worker || configured || s.in.Command != nil || s.in.Entrypoint != nil {
		return
	}
	for _, v := range s.in.Volumes {
		if v.Type != "bind" || !inTree(path.Clean(v.Source)) {
			continue
		}
		if files := detect.ServedFiles(cmp.Or(s.dockerfile(), "FROM "+s.in.Image), s.tree, s.spec.Build.Target, path.Clean(v.Source), v.Target); len(files) > 0 {
			s.warn(s.at("volumes"), "%s is Apache's document root, so visitors can download %s. Deny them in .htaccess, or mount only the public files",
				path.Clean(v.Source), errs.ClipTo(strings.Join(files, ", "), 200))
		}
	}
}

// suggestedVolume matches the name of the volume in the fix of a warning.
var suggestedVolume = regexp.MustCompile(`volumes: \{(\w+): \{\}\}`)

// takenVolumeNames returns the names of the application's volumes, and those that warnings have suggested for other services.
func (c *converter) takenVolumeNames() (names []string) {
	for key, v := range c.project.Volumes {
		names = append(names, VolumeName(key), VolumeName(v.Name))
	}
	for _, m := range suggestedVolume.FindAllStringSubmatch(strings.Join(c.app.Warnings, "\n"), -1) {
		names = append(names, m[1])
	}
	return names
}

// dependsOn reports whether the service lists another one in depends_on.
func (s *service) dependsOn(other *service) bool {
	return s.in.DependsOn[other.in.Name].Condition != ""
}

// warnOfFrontEnd points out a front end in its own folder that the file leaves out, although it builds other parts of the source.
func (c *converter) warnOfFrontEnd() {
	if !slices.ContainsFunc(c.services, func(s *service) bool { return s.in.Build != nil }) {
		return
	}
	for _, dir := range detect.FrontEnds(c.tree) {
		if !slices.ContainsFunc(c.services, func(s *service) bool {
			paths := slices.Clone(s.compose.TreePaths())
			if s.in.Build != nil {
				paths = append(paths, s.in.Build.Context)
			}
			return strings.Contains(s.in.Name+" "+s.in.Image, dir) || slices.ContainsFunc(paths, func(name string) bool {
				top, _, _ := strings.Cut(path.Clean(name), "/")
				return top == "." || top == dir
			})
		}) {
			c.warn(origin{file: c.app.Files[0]}, "no service builds or mounts the front end in %s. If the application needs it, add a service for it, "+
				"or deploy it as another project with build: {auto: true, context: %s} in kontiki.yaml", dir, dir)
		}
	}
}

// warnOfSchedule points out the scheduled tasks in the source of a built service, if the file has no job and no service runs them.
func (c *converter) warnOfSchedule() {
	if slices.ContainsFunc(c.services, (*service).isJob) || !slices.ContainsFunc(c.services, func(s *service) bool { return s.in.Build != nil }) {
		return
	}
	var startup strings.Builder
	for _, s := range c.services { // a name, a label or a variable may select a scheduler too
		words := slices.Concat([]string{s.in.Name, s.in.Image}, slices.Collect(maps.Keys(s.in.Labels)), slices.Collect(maps.Keys(s.in.Environment)))
		startup.WriteString(strings.Join(words, " ") + "\n" + detect.Startup(s.dockerfile(), s.tree, s.spec.Build, s.commandLine()))
	}
	var reported []string
	for _, s := range c.services {
		if s.in.Build == nil || slices.Contains(reported, s.spec.Build.Context) {
			continue
		}
		for _, warning := range detect.ScheduleWarnings(s.dockerfile(), s.tree, s.spec.Build, startup.String()) {
			s.warn(s.at("build"), "%s", warning)
			reported = append(reported, s.spec.Build.Context)
		}
	}
}

// commandLine returns the entrypoint and the command that the compose file sets.
func (s *service) commandLine() string {
	return strings.Join(slices.Concat(s.in.Entrypoint, s.in.Command), " ")
}

// warnOfTool points out a service that only wraps a program for docker compose run: it is named after its entrypoint, or as a
// CLI, gets no arguments and works on mounted files.
func (s *service) warnOfTool() {
	words := slices.DeleteFunc(slices.Clone(s.in.Entrypoint), func(word string) bool { return strings.HasPrefix(word, "-") })
	needed := slices.ContainsFunc(s.services, func(other *service) bool { return other.dependsOn(s) })
	named := len(words) > 0 && path.Base(words[len(words)-1]) == s.in.Name || len(words) == 0 && strings.HasSuffix(s.in.Name, "cli")
	if named && len(s.in.Command) == 0 && s.in.Restart == "" && s.compose.Worker && !s.out.OneShot && !needed && len(s.compose.TreePaths()) > 0 {
		s.warn(s.at(), "the service has no command, so it appears to be a tool for docker compose run. "+
			"If it exits with an error, the deployment fails. To leave it out, add profiles: [tools] to it")
	}
}

// mayInstallPackages matches a Dockerfile or command that runs Composer, or a script that may do so.
var mayInstallPackages = regexp.MustCompile(`(?i)composer.* (install|update|require)\b|entrypoint|\.sh\b`)

// warnOfMissingPackages points out mounted PHP code whose Composer packages are absent. It stays silent if a service may install them.
func (c *converter) warnOfMissingPackages() {
	if slices.ContainsFunc(c.services, func(s *service) bool {
		return s.in.Build != nil && mayInstallPackages.MatchString(s.dockerfile()+"\n"+s.commandLine()) || s.in.Build == nil && strings.Contains(s.in.Image, "composer") ||
			strings.Contains(s.commandLine(), "composer")
	}) {
		return
	}
	for _, s := range c.services {
		for _, dir := range s.compose.TreePaths() {
			if c.inSource(path.Join(dir, "composer.json")) && !c.inSource(path.Join(dir, "vendor/autoload.php")) {
				s.warn(s.at("volumes"), "%s has no vendor folder beside it, and no service runs Composer. Build an image that runs composer install instead of mounting the code, %s", path.Join(dir, "composer.json"), s.alternatives())
				return
			}
		}
	}
}

// alternatives lists the other ways to deploy the application. It suggests a generated build only if one would work.
func (s *service) alternatives() string {
	if _, err := detect.Detect(s.tree, fsm.DefaultSpec()); err != nil {
		return "or pass -f with a compose file for production"
	}
	return "pass -f with a compose file for production, or pass --build-auto to deploy the application without the compose file"
}

// noteProductionFile points out a file such as compose.prod.yaml that is beside the first compose file and is not used.
// That is a warning unless the user chose the files.
func (l *loader) noteProductionFile() {
	first, report := l.app.Files[0], l.note
	if len(l.Files) == 0 {
		report = l.warn
	}
	for _, name := range l.productionFiles() {
		report(origin{file: name}, "the file is not used. To apply it, pass -f %s -f %s, or only the second option if the file is complete", first, name)
	}
}

// productionFiles returns the unused files for production that are beside the first compose file.
func (l *loader) productionFiles() (names []string) {
	first := l.app.Files[0]
	stem := func(name string) string {
		return strings.TrimPrefix(strings.TrimSuffix(path.Base(name), path.Ext(name)), "docker-")
	}
	entries, _ := fs.ReadDir(l.tree, path.Dir(first)) // an unreadable folder has no usable file
	for _, entry := range entries {
		name := path.Join(path.Dir(first), entry.Name())
		infix, related := strings.CutPrefix(stem(name), stem(first))
		if related && slices.Contains([]string{".prod", ".production", "-prod", "-production"}, infix) &&
			slices.Contains([]string{".yaml", ".yml", path.Ext(first)}, path.Ext(name)) && !slices.Contains(l.app.Files, name) {
			names = append(names, name)
		}
	}
	return names
}

// warnOfLocalImage points out an image that the source's instructions build by hand. A name with a slash may also be published.
func (s *service) warnOfLocalImage() {
	if s.in.Image == "" || s.in.Build != nil || strings.Contains(s.in.Image, "/") || s.out.Image.Pull == fsm.PullNever {
		return
	}
	image := regexp.QuoteMeta(strings.TrimSuffix(s.in.Image, ":latest"))
	build, err := regexp.Compile(`(?m)\b(?:docker|podman) (?:buildx |image )?build .*(?:-t|--tag)[ =]["']?` + image + `(?::latest)?(?:["'\x60\s]|$)`)
	if err != nil { // the name is invalid, which image reports
		return
	}
	scripts, _ := fs.Glob(s.tree, "*.sh") // the pattern is valid
	for _, name := range append([]string{"README.md", "readme.md", "Makefile"}, scripts[:min(len(scripts), 10)]...) {
		if text, _ := readRegular(s.tree, name, MaxSealedFile); build.Match(text) { // the files are optional
			s.warn(s.at("image"), `%s builds this image locally, but a deployment pulls it from Docker Hub. To build it from the source, add "build" with its Dockerfile's folder to the service`, name)
			return
		}
	}
}
