package detect

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// copiesContext matches an instruction that copies the whole build context, and returns its destination.
const copiesContext = `^[ \t]*(?:COPY|ADD)[ \t]+(?:--(?:chown|chmod|link)\S*[ \t]+)*\./?[ \t]+(\S+)`

// composeFiles matches the default names of a compose file.
var composeFiles = []string{"compose.y*ml", "docker-compose.y*ml"}

// reportDevelopmentImage warns about an image that starts a development server, or selects a development mode.
func (p *project) reportDevelopmentImage(dockerfile string, stage Stage) {
	if len(p.spec.Container.Command)+len(p.spec.Container.Runtime.Entrypoint) > 0 {
		return
	}
	command, env := stage.Entrypoint+" "+stage.Command, map[string]string{}
	if server := DevelopmentServer(command, p.read("package.json")); server != "" {
		p.warn("the Dockerfile runs %q, a development server. Set \"command\" in kontiki.yaml to a production command, or %s", errs.Clip(server), useAuto)
	}
	scripts := command + " " + p.scriptsOf(stage)
	if bareImage.MatchString(stage.base) && find(`\b(rails s(?:erver)?)\b`, command) != "" && find(`^[^#\n]*(RAILS_ENV|RACK_ENV|production)`, dockerfile+"\n"+scripts) == "" {
		env["RAILS_ENV"] = "development" // the default of Rails
	}
	for _, assignment := range stage.env {
		name, value, _ := strings.Cut(assignment, "=")
		env[name] = strings.Trim(value, "'")
	}
	modes := slices.DeleteFunc(DevelopmentModes(env), func(name string) bool {
		_, set := p.spec.Env[name]
		return set || find(`\b(`+name+`=["']?\w)`, scripts+p.read("package.json")) != "" // the command may override it
	})
	if len(modes) > 0 {
		p.warn("the image runs in a development or debug mode, which can reveal code and secrets. If you have not done so, set a production value for %s with kontiki env set",
			errs.ClipTo(strings.Join(modes, ", "), 200))
	}
}

// developmentMode matches NAME=VALUE.
var developmentMode = regexp.MustCompile(`(?i)^(\w+_)?(env(ironment)?=(dev|development|local)|debug=(true|1|on))$`)

// DevelopmentModes returns the sorted names of the variables that select a development or debug mode.
func DevelopmentModes(env map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool { return !developmentMode.MatchString(name + "=" + env[name]) })
}

// isApache reports whether the stage is based on the official image of PHP with Apache.
func (s Stage) isApache() bool {
	return find(`^(?:docker\.io/)?(?:library/)?(php):\S*apache`, s.base) != ""
}

// reportServedFiles warns about private files that the Dockerfile copies to Apache's default document root.
func (p *project) reportServedFiles(dockerfile string, stage Stage) {
	const root = "/var/www/html"
	copied := slices.ContainsFunc(findAll(copiesContext, dockerfile), func(to string) bool {
		return path.Clean(to) == root || path.Clean(to) == "." && cmp.Or(stage.workdir, root) == root
	})
	if !stage.isApache() || !copied || stage.Entrypoint != "" || find(`(?i)(document_?root|/etc/apache2|APACHE_CONFDIR)`, dockerfile) != "" ||
		find(`(?i)(deny|denied|\bF[],]|40[34]|public/)`, p.read(".htaccess")) != "" {
		return
	}
	ignored := strings.Fields(p.read(".dockerignore"))
	private := slices.DeleteFunc(p.glob(append([]string{"*.sql", "*.db", "*.sqlite", "*.sqlite3"}, composeFiles...)...), func(name string) bool {
		return slices.ContainsFunc(ignored, func(pattern string) bool {
			matched, _ := path.Match(path.Base(pattern), name)
			return matched
		})
	})
	if len(private) > 0 {
		p.warn("the Dockerfile copies the source to Apache's document root, so visitors can download %s. List such files in .dockerignore, deny them in .htaccess, or %s",
			errs.ClipTo(strings.Join(private, ", "), 200), useAuto)
	}
}

// reportMountedSettings warns about a settings file that the image lacks, because the unused compose file mounts it.
func (p *project) reportMountedSettings(dockerfile string, stage Stage) {
	compose := cmp.Or(p.glob(composeFiles...)...)
	if compose == "" || len(stage.workdir) < 2 || find(copiesContext, dockerfile) != "" {
		return
	}
	for _, mount := range findAll(`^[ \t]*- ["']?\./(\w[\w.-]*\.(?:json|ya?ml|toml|ini|conf):/[\w./-]+)`, p.read(compose)) {
		file, target, _ := strings.Cut(mount, ":")
		if !p.has(file) && within(target, stage.workdir) && !strings.Contains(dockerfile, path.Base(target)) {
			p.warn("%s mounts %s, which neither the source nor the image has. If the application needs it, create it and add this line to the Dockerfile: COPY %s %s", compose, file, file, target)
			return
		}
	}
}
