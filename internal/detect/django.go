package detect

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// legacyZones matches the common time zone names that are in Debian's tzdata-legacy package.
const legacyZones = `(?:US|Canada|Brazil|Mexico|Chile)/[\w-]{1,20}|Asia/(?:Calcutta|Katmandu|Rangoon|Saigon)|Europe/Kiev|America/Buenos_Aires|` +
	`Egypt|GB|Hongkong|Iran|Israel|Japan|NZ|Poland|Portugal|PRC|ROK|Singapore|Turkey`

// settingsModule matches the default settings in manage.py or wsgi.py.
const settingsModule = `DJANGO_SETTINGS_MODULE["']\s*,\s*["']([\w.]+)`

func (p *project) django(manage string, uses func(string) bool) {
	module := cmp.Or(find(settingsModule, p.read(manage)), find(`["'](\w+(?:\.\w+)*\.settings[\w.]*)["']`, p.read(manage)))
	if module == "" && !uses("django") {
		p.pythonApplication(uses)
		return
	}
	p.names = append(p.names, "Django")
	p.because("Django (%s)", manage)
	dir := path.Dir(manage)
	top, _, _ := strings.Cut(module, ".")
	root, addsSteps := dir, true
	if dir == "." && p.glob("*/wsgi.py") == nil && p.has(path.Join("src", top, "wsgi.py")) && p.has(path.Join("src", top, "__init__.py")) && // PYTHONPATH has src
		!(p.needsStart() && p.mayDeployAsNode()) {
		root, addsSteps = "src", p.needsStart() // a new step could break a project that deploys with its own command
	}
	file := func(module string) string { return path.Join(root, strings.ReplaceAll(module, ".", "/")) }
	var settings string
	modules := p.glob(file(module)+".py", file(module)+"/*.py", path.Join(path.Dir(file(module)), "base.py"))
	for _, name := range modules {
		settings += p.read(name) + "\n"
	}
	if module == "" { // the likely settings are searched only for data, because a build step would require the variable
		modules = append(modules, p.glob(path.Join(dir, "*/settings.py"), path.Join(dir, "*/settings/base.py"))...)
		p.requireVariable("DJANGO_SETTINGS_MODULE", manage+" names no settings, so set it to the module for production, unless the application selects one itself")
	}
	p.findDjangoData(dir, modules)
	if find(`^\s*(STATIC_ROOT)\s*=`, settings) != "" && addsSteps {
		p.build = []string{"python " + quote(manage) + " collectstatic --noinput"}
	}
	if zone := find(`^TIME_ZONE\s*=\s*["'](`+legacyZones+`)["']`, settings); zone != "" && !slices.Contains(p.settings.Packages, "tzdata-legacy") {
		p.warn("TIME_ZONE is %s, a legacy name that images based on Debian 13 lack, so Django fails to start on them. Use the zone's current name, in a form such as America/New_York", zone)
	}
	p.noteMigrations()
	wsgi := cmp.Or(p.glob(path.Join(root, top, "wsgi.py"), path.Join(dir, "*/wsgi.py"))...)
	application := p.pythonModule(relative(root, wsgi))
	if p.needsStart() && wsgi != "" {
		p.start, p.startFrom = "gunicorn --bind 0.0.0.0:$PORT "+quote(application+":application"), wsgi
		if dir != "." {
			p.start += " --chdir " + quote(dir)
		}
		if find(`^(ASGI_APPLICATION)\s*=`, settings) != "" && uses("channels") {
			p.warn("Django Channels needs an ASGI server, so WebSockets do not work. Add daphne to the dependencies, and this line to a Procfile: web: daphne -b 0.0.0.0 -p $PORT %s.asgi:application", top)
		}
	}
	if p.start == "" {
		return
	}
	served := file(cmp.Or(find(settingsModule, p.read(wsgi)), module))
	p.checkDjangoSettings(served + ".py")
	if choices := p.glob(served + "/[a-z]*.py"); choices != nil && strings.TrimSpace(p.read(served+"/__init__.py")) == "" {
		for i, name := range choices {
			choices[i] = strings.ReplaceAll(strings.TrimSuffix(relative(root, name), ".py"), "/", ".")
		}
		p.requireVariable("DJANGO_SETTINGS_MODULE", "the default, "+served+", has no settings, so set it to the module for production (one of "+
			errs.ClipTo(strings.Join(choices, ", "), 200)+"), and add the project's domains to its ALLOWED_HOSTS")
	} else if production := find(settingsModule, p.read(wsgi)); module != "" && production != "" && production != module {
		p.requireVariable("DJANGO_SETTINGS_MODULE", "set it to "+production+", or the build and migrations use "+module+", the default in "+manage)
	}
	if urls := path.Join(root, top, "urls.py"); find(`^[^#\n]*\b(static)\(\s*settings\.MEDIA_URL`, p.read(urls)) != "" && !strings.Contains(p.read(urls), "<path>") &&
		slices.ContainsFunc(p.stores, func(s store) bool { return s.what == uploadData }) {
		p.warn(`%s serves uploads with static(), which does nothing unless DEBUG is set. If they are public, add `+
			`re_path(r"^media/(?P<path>.*)$", django.views.static.serve, {"document_root": settings.MEDIA_ROOT}) to urlpatterns, with the prefix of MEDIA_URL`, urls)
	}
	if addsSteps && strings.Contains(settings, "django.contrib.staticfiles") && find(`^[^#\n]*(?i)(whitenoise|servestatic|dj_static|(?:django_heroku|django_on_heroku)\.settings)`, settings+p.read(wsgi)) == "" {
		p.serveDjangoStatic(application, uses)
	}
}

// mayDeployAsNode reports whether the folder also has a Node.js application or a site, which a live project may run instead.
func (p *project) mayDeployAsNode() bool {
	return p.has("package.json") && (p.has("index.html") || find(`("start"\s*:)`, p.read("package.json")) != "")
}

// checkDjangoSettings warns about the development values of startproject. It judges only settings that are assigned once.
func (p *project) checkDjangoSettings(name string) {
	name = p.settingsFile(name)
	text := p.read(name)
	overrides := text
	// A module for production usually extends a shared one, whose values apply unless it assigns them again.
	if shared := find(`^from [\w.]*\.(base|common|defaults?) import \*`, text); shared != "" {
		base := p.read(path.Join(path.Dir(name), shared+".py"))
		overrides += "\n" + base
		for _, setting := range []string{"DEBUG", "ALLOWED_HOSTS"} {
			if assigned := `^([ \t]*` + setting + `\b(?:[^\n#\[]*\[(?:"[^"\n]*"|'[^'\n]*'|[^\]])*\])?.*)`; find(assigned, text) == "" {
				text += "\n" + strings.Join(findAll(assigned, base), "\n")
			}
		}
	}
	overridden := find(`^[ \t]*(django(?:_on)?_heroku\.settings)`, overrides) != "" ||
		slices.ContainsFunc(findAll(`^[ \t]*from \.*(\S*local\S*) import \*`, overrides), func(module string) bool {
			file, dir := strings.ReplaceAll(module, ".", "/"), path.Dir(name)
			return slices.ContainsFunc([]string{dir, path.Dir(dir), path.Dir(path.Dir(dir)), "."}, func(in string) bool {
				return p.first(path.Join(in, file+".py"), path.Join(in, file, "__init__.py")) != ""
			})
		})
	constant := func(setting, value string) bool {
		return len(findAll(`^[ \t]*(`+setting+`)\b`, text)) == 1 && find(`^(`+setting+`)\s*=\s*`+value+`[ \t]*(?:#.*)?$`, text) != "" && !overridden
	}
	if constant("DEBUG", "True") {
		p.warn("%s sets DEBUG = True, so error pages show source code and settings to visitors. Set DEBUG = False", name)
	} else if variable := find(`^DEBUG\s*=.*?(?:getenv|environ\.get|\benv(?:\.\w+)?|\bconfig)\(\s*["'](\w+)["'],\s*(?:default=)?["']?(?:True|true|1)\b`, text); variable != "" {
		p.requireVariable(variable, "it enables DEBUG by default, so turn it off, or error pages show source code and settings to visitors")
	} else if variable, value := debugSwitch(text); variable != "" {
		p.requireVariable(variable, "set it to "+value+", or "+name+" enables DEBUG, and error pages show source code and settings to visitors")
	}
	const checkHosts = "check that ALLOWED_HOSTS in %s has this project's domains in production; otherwise Django responds with status 400"
	const otherHosts = `\[(?:\s*["'](?:\.?localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\]|` + platformHost + `)["']\s*,?)*\s*\]`
	const fixedHosts = `\[(?:\s*["'][\w.:\[\]-]+["']\s*,?)+\s*\]`
	if constant("ALLOWED_HOSTS", otherHosts) {
		p.warn("ALLOWED_HOSTS in %s has none of this project's domains, so Django responds with status 400. Add them, or use [\"*\"]: Kontiki routes only the project's domains to it", name)
	} else if find(`^(ALLOWED_HOSTS)\s*=\s*\[[^\]\n(]*\] if .* else \[[^\]\n(]*\][ \t]*(?:#.*)?$`, text) != "" { // a variable only selects a list
		p.because(checkHosts, name)
	} else if variable := find(`^ALLOWED_HOSTS\s*=.*?(?:getenv|environ(?:\.get)?|\benv(?:\.\w+)?|\bconfig)[(\[]\s*["'](\w+)["'][^*\n]*$`, text); variable != "" {
		p.requireVariable(variable, "set it to the project's domains, or Django responds with status 400")
	} else if constant("ALLOWED_HOSTS", fixedHosts) {
		p.because("ALLOWED_HOSTS in %s is a fixed list; add this project's domains to it, because Django responds with status 400 on any other", name)
	} else if find(`^[ \t]*(ALLOWED_HOSTS)\s*=\s*(?:`+otherHosts+`|`+fixedHosts+`)`, text) != "" {
		p.because(checkHosts, name)
	}
}

// settingsFile returns the file with the settings of the module that name would hold, which may be a package. It returns "" for a
// package that chooses among its modules, or if a variable selects one of them.
func (p *project) settingsFile(name string) string {
	const variable = "DJANGO_SETTINGS_MODULE"
	if p.has(name) {
		return name
	}
	name = strings.TrimSuffix(name, ".py") + "/__init__.py"
	code := strings.Join(findAll(`^([ \t]*[^#\s][^#\n]*)`, p.read(name)), "\n")
	imports := slices.DeleteFunc(findAll(`\bfrom (\S+) import \*`, code), func(module string) bool { return strings.Contains(module, "local") })
	if _, set := p.spec.Env[variable]; set || strings.Contains(p.commands(), variable) || len(imports) > 1 || find(`\b(import_module|__import__|exec|include)\(`, code) != "" {
		return ""
	}
	if only := find(`\Afrom [\w.]*\.(\w+) import \*\s*\z`, code); only != "" {
		return path.Join(path.Dir(name), only+".py")
	}
	return name
}

// debugSwitch returns the variable whose absence enables DEBUG through a negation, and a value that disables it.
func debugSwitch(settings string) (variable, value string) {
	const lookup = `(?:os\.)?(?:getenv|environ\.get)\(["'](\w+)["']\)`
	expression := find(`^DEBUG\s*=\s*(.*?)[ \t]*(?:#.*)?$`, settings)
	expression = cmp.Or(find(`^\((.*)\)$`, expression), expression)
	if name := find(`^not (\w+)$`, expression); name != "" {
		expression = "not " + find(`^`+name+`\s*=\s*(.*?)[ \t]*(?:#.*)?$`, settings)
	}
	if variable = cmp.Or(find(`^["'](\w+)["'] not in os\.environ$`, expression), find(`^not ["'](\w+)["'] in os\.environ$`, expression), find(`^not `+lookup+`$`, expression),
		find(`^`+lookup+` (?:is|==) None$`, expression)); variable != "" {
		return variable, "1"
	}
	fallback := find(`, *["']([\w-]*)["']\)`, expression)
	expression = regexp.MustCompile(`, *["'][\w-]*["']\)`).ReplaceAllString(expression, ")")
	if value = cmp.Or(find(`^[^ ]+ != ["']([\w-]{1,30})["']$`, expression), find(`^not [^ ]+ == ["']([\w-]{1,30})["']$`, expression)); value != "" &&
		!strings.EqualFold(fallback, value) {
		return find(lookup, expression), value
	}
	return "", ""
}

// djangoStaticModule wraps a WSGI application in WhiteNoise. It serves STATIC_ROOT, and the directories that the development server
// would. A directory that holds the project itself is never served.
var djangoStaticModule = []string{
	"import os",
	"from django.conf import settings",
	"from django.contrib.staticfiles.finders import get_finders",
	"from whitenoise import WhiteNoise",
	"application = WhiteNoise(application)",
	`found = [(s.location, getattr(s, "prefix", "") or "") for f in get_finders() for s in getattr(f, "storages", {}).values()]`,
	`url = settings.STATIC_URL or ""`,
	`for root, prefix in found[::-1] + [(str(settings.STATIC_ROOT or ""), "")]:`,
	`    if "//" not in url and os.path.isdir(root) and not {"manage.py", "settings.py", "wsgi.py"} & set(os.listdir(root)):`,
	"        application.add_files(root, os.path.join(url, prefix))",
}

// serveDjangoStatic serves the static files of a project that relies on the development server or on a separate web server for them.
func (p *project) serveDjangoStatic(module string, uses func(string) bool) {
	words := strings.Split(p.start, " ")
	i := slices.IndexFunc(words, func(w string) bool { return w == module || w == module+":application" })
	if i < 0 || module == "" || !slices.Contains(words, "gunicorn") {
		if !uses("django-storages") {
			p.warn("nothing serves Django's static files. Add whitenoise to the dependencies and whitenoise.middleware.WhiteNoiseMiddleware to MIDDLEWARE, and set STATIC_ROOT")
		}
		return
	}
	words[i] = "kontiki_wsgi:application"
	p.start = strings.Join(words, " ")
	lines := append([]string{"from " + module + " import application"}, djangoStaticModule...)
	p.buildSetup = append(p.buildSetup, `RUN printf '%s\n' `+quote(lines...)+` >"$(echo /opt/venv/lib/python*/site-packages)/kontiki_wsgi.py"`)
	if !uses("whitenoise") {
		p.install = append(p.install, "pip install whitenoise")
	}
	p.because("static files are served by WhiteNoise, which kontiki_wsgi adds to %s", module)
}
