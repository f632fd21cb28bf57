package detect

import (
	"cmp"
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

var phpVersions = []string{"8.4", "8.5", "8.3", "8.2", "8.1", "8.0", "7.4"}

// composerJSON is the relevant part of composer.json, and of a package in composer.lock.
type composerJSON struct {
	Name, Type       string
	Require, Provide map[string]string
	Scripts          map[string]json.RawMessage
	Config           struct{ Platform struct{ PHP string } }
	Dist             struct{ Type string }
}

func detectPHP(p *project) error {
	manifest, locked := decode[composerJSON](p, "composer.json"), decode[struct{ Packages []composerJSON }](p, "composer.lock").Packages
	var limits []string
	for _, c := range locked { // in Composer, ~8.1 allows 8.2
		limits = append(limits, regexp.MustCompile(`~(\d+\.\d+)([^.\d]|$)`).ReplaceAllString(c.Require["php"], "^$1$2"))
	}
	version := p.lockedVersion("PHP", phpVersions, "composer.lock", limits, p.versionFile(".php-version"), p.toolVersion("php"), request{manifest.Require["php"], "composer.json"})
	// The platform is often only the oldest supported version, so it does not select one.
	if platform := find(`^([57]\.\d)`, manifest.Config.Platform.PHP); platform != "" && version >= "8" && manifest.Require["php"] == "" && !p.has(".php-version") && p.settings.Image == "" {
		p.warn("the Composer packages are locked for PHP %s, and may fail on PHP %s; to choose the version, add a .php-version file", platform, version)
	}
	p.runtimeImage, p.runtimeSetup = "php:"+version+"-apache", slices.Clone(phpSettings)
	root := path.Dir(p.first("public/index.php", "web/index.php", "webroot/index.php", "public_html/index.php", "index.php", "htdocs/index.php", "www/index.php", "html/index.php"))
	source := p.phpSource()
	if version >= "8" && p.versionFile(".php-version").text+p.toolVersion("php").text+p.settings.Image+p.settings.RuntimeImage == "" &&
		resolveVersion(cmp.Or(manifest.Require["php"], "7.4"), []string{"7.4"}) == "7.4" {
		p.reportRemovedFunctions(source, version)
	}
	if find(`^[^#/*\n]*(?:^|[\s@(=!])(mail)\s*\(\s*[$"']`, source) != "" && find(`(function mail\b|isSMTP\()`, source) == "" && !p.sendsMail() {
		p.warn("the source calls mail(), which requires sendmail. The image lacks it, so that email is not sent. Use SMTP, for example with PHPMailer")
	}
	servable := func() bool {
		return (p.has(path.Join(root, "index.php")) || p.hasPHPHandlers()) && plainWord.MatchString(root)
	}
	if strings.Contains(p.start, "heroku-php-") { // its last argument is the document root
		if words := strings.Fields(p.start); p.hasDir(words[len(words)-1]) {
			root = path.Clean(words[len(words)-1])
		}
		p.start = ""
	} else if p.start == "apache2-foreground" && p.settings.Image+p.settings.RuntimeImage == "" && p.startFrom == "Procfile" && servable() { // the detected command, beside workers
		p.start = ""
	}
	if p.start == "" && servable() {
		p.start, p.startFrom = "apache2-foreground", p.first(path.Join(root, "index.php"), "index.html", "index.htm")
		p.runtimeSetup, p.documentRoot = append(p.runtimeSetup, p.apacheSetup(root, source)), root
	}
	if p.needsStart() {
		return noStart("PHP", "for index.php in the root, public/ or web/")
	}
	extensions := p.composer(manifest, locked)
	used := usedExtensions(source)
	for name := range manifest.Require {
		used = append(used, strings.Fields(packageExtensions[name])...)
	}
	switch {
	case manifest.Require["laravel/framework"] != "":
		p.names, p.env = append(p.names, "Laravel"), []string{"APP_ENV=production", "LOG_CHANNEL=stderr"}
		p.prepare = slices.Insert(p.prepare, 0, "mkdir -p bootstrap/cache storage/framework/cache storage/framework/sessions storage/framework/views")
		p.requireVariable("APP_KEY", "create it with php artisan key:generate --show")
		if manifest.Require["laravel/passport"] != "" && !p.has("storage/oauth-private.key") {
			p.requireVariable("PASSPORT_PRIVATE_KEY", "create the keys with php artisan passport:keys, and set it and PASSPORT_PUBLIC_KEY to the contents of the files")
		}
		if find(`^\D*([3-9])`, manifest.Require["filament/filament"]) != "" && !p.hasDir("public/js/filament") {
			p.build = append(p.build, "php artisan filament:assets")
		}
		p.findLaravelData()
		p.reportLaravelWorkers()
		p.noteMigrations()
	case manifest.Require["cakephp/cakephp"] != "":
		p.names, p.env = append(p.names, "CakePHP"), []string{"DEBUG=false"} // the app_local.php that its installer writes defaults to true
		if !p.has("config/app_local.php") && strings.Contains(p.read("config/app.php"), "SECURITY_SALT") {
			p.requireVariable("SECURITY_SALT", "create it with openssl rand -hex 32")
		}
	case manifest.Require["symfony/framework-bundle"] != "":
		p.names, p.env = append(p.names, "Symfony"), []string{"APP_ENV=prod"}
		p.because("Symfony's .env is not part of the build; if the source has one, use its defaults by deploying with --env-file .env --env APP_ENV=prod --env APP_SECRET=SECRET")
		for _, step := range [][2]string{{"api-platform/core", "assets:install"}, {"api-platform/symfony", "assets:install"}, {"easycorp/easyadmin-bundle", "assets:install"},
			{"sonata-project/admin-bundle", "assets:install"}, {"symfony/asset-mapper", "importmap:install"}, {"symfonycasts/sass-bundle", "sass:build"},
			{"symfonycasts/tailwind-bundle", "tailwind:build"}, {"symfony/asset-mapper", "asset-map:compile"}} {
			if manifest.Require[step[0]] != "" {
				p.build = append(p.build, "php bin/console "+step[1])
			}
		}
	}
	for _, name := range used {
		extensions[name] += ""
	}
	p.installExtensions(version, extensions)
	if _, installed := extensions["pcntl"]; !installed && len(p.workers) > 0 && p.settings.Image+p.settings.RuntimeImage == "" { // workers run without it, but cannot handle SIGTERM
		p.runtimeSetup = append(p.runtimeSetup, "RUN php -m | grep -qx pcntl || docker-php-ext-install pcntl || true")
	}
	p.addAssets(true)
	return nil
}

const removedFunctions = "get_magic_quotes_gpc get_magic_quotes_runtime create_function money_format fgetss each"

// reportRemovedFunctions warns about a call of a function that PHP 8 removed, unless the source defines it or checks for it, or the
// preceding lines check the version.
func (p *project) reportRemovedFunctions(source, version string) {
	for name := range strings.FieldsSeq(removedFunctions) {
		parts := strings.SplitN(source, name+"(", maxMatches)
		for i, before := range parts[:len(parts)-1] {
			before = before[max(len(before)-300, 0):]
			line := before[strings.LastIndex(before, "\n")+1:]
			check := find(`(?is).*((?:php_?(?:major_)?version|version_compare).*)`, before)
			guarded := check != "" && find(`\b(die|exit|throw)\b`, check) == "" // those enforce a minimum version
			if guarded || find(`([\w$.>:'"]$|//|#|/\*|^\s*\*)`, line) != "" || name == "each" && !strings.HasPrefix(parts[i+1], "$") {
				continue
			}
			if find(`((?:function_exists|is_callable)\(\s*["']|function\s+)`+name+`\b`, source) != "" {
				break
			}
			p.warn("the code calls %s(), which PHP 8 removed, so the call fails on PHP %s. Replace it, or add a .php-version file that contains 7.4. PHP 7.4 no longer gets security updates", name, version)
			return
		}
	}
}

// composer adds the steps that install the packages, and returns the extensions that they require.
func (p *project) composer(manifest composerJSON, locked []composerJSON) map[string]string {
	extensions := map[string]string{}
	if !p.has("composer.json") {
		return extensions
	}
	p.because("dependencies are installed with Composer (%s)", p.first("composer.lock", "composer.json"))
	p.buildSetup = []string{"COPY --from=composer:2 /usr/bin/composer /usr/local/bin/composer", "ENV COMPOSER_ALLOW_SUPERUSER=1"}
	p.manifests = p.existing("composer.json", "composer.lock", "auth.json")
	p.credentials = p.existing("auth.json")
	p.install = []string{"composer install --no-dev --no-interaction --no-progress --no-scripts --no-autoloader"}
	p.prepare = []string{"composer dump-autoload --no-dev --optimize"}
	for _, local := range findAll(`"url"\s*:\s*"([^":*]+)`, p.read("composer.json")) {
		p.copyLocal(local)
	}
	if !p.has("composer.lock") || slices.ContainsFunc(locked, func(c composerJSON) bool { return c.Dist.Type != "path" }) {
		p.buildPackages = []string{"git", "unzip"}
	}
	for _, name := range []string{"post-install-cmd", "compile"} { // they may need the database, so they are not run unasked
		if script := string(manifest.Scripts[name]); find(`(migrat|seed|fixtures)`, script) != "" {
			p.warn("the %s script in composer.json does not run, because it changes the database. To migrate on each deployment, set \"release\" in kontiki.yaml", name)
		} else if script != "" && find(`^(\[\s*(?:"@auto-scripts"\s*)?\]|"@auto-scripts")$`, script) == "" {
			p.skipped = append(p.skipped, skippedScript{"the " + name + " script in composer.json", "composer run-script --no-dev " + name})
		}
	}
	var allow []string
	for _, c := range locked { // Composer skips the deprecated package without asking
		if c.Type == "composer-plugin" && c.Name != "composer/package-versions-deprecated" && plainWord.MatchString(c.Name) {
			allow = append(allow, "composer config allow-plugins."+c.Name+" true")
		}
	}
	if allow != nil && !strings.Contains(p.read("composer.json"), `"allow-plugins"`) {
		p.warn("composer.json has no allow-plugins, so Composer refuses to install the plugins in composer.lock. If you trust them, run: %s", errs.ClipTo(strings.Join(allow, " && "), 1000))
	}
	all := append(locked, manifest)
	for _, c := range all {
		for name, constraint := range c.Require {
			extension, isExtension := strings.CutPrefix(strings.ToLower(name), "ext-")
			if _, known := phpExtensions[extension]; isExtension && (known || !slices.ContainsFunc(all, func(c composerJSON) bool { return c.Provide[name] != "" })) {
				extensions[extension] = max(extensions[extension], constraint)
			}
		}
	}
	return extensions
}
