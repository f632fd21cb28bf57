package detect

import (
	"maps"
	"path"
	"slices"
	"strings"
)

var phpVersions = []string{"8.4", "8.5", "8.3", "8.2", "8.1", "8.0", "7.4"}

// phpExtensions maps the extensions that the official image can compile to the packages that they need.
var phpExtensions = map[string][]string{"bcmath": nil, "calendar": nil, "exif": nil, "gettext": nil, "mysqli": nil, "pcntl": nil, "pdo_mysql": nil, "sockets": nil,
	"gd": {"libpng-dev"}, "gmp": {"libgmp-dev"}, "intl": {"libicu-dev"}, "pdo_pgsql": {"libpq-dev"}, "pgsql": {"libpq-dev"}, "soap": {"libxml2-dev"},
	"xsl": {"libxslt1-dev"}, "zip": {"libzip-dev"}}

// composerJSON is the relevant part of composer.json, and of a package in composer.lock.
type composerJSON struct {
	Require map[string]string
	Dist    struct{ Type string }
}

func detectPHP(p *project) error {
	manifest := decode[composerJSON](p, "composer.json")
	version := p.version("PHP", phpVersions, p.versionFile(".php-version"), p.toolVersion("php"), request{manifest.Require["php"], "composer.json"})
	p.runtimeImage = "php:" + version + "-apache"
	root := path.Dir(p.first("public/index.php", "web/index.php", "webroot/index.php", "public_html/index.php", "index.php"))
	if strings.Contains(p.start, "heroku-php-") { // its last argument is the document root
		if words := strings.Fields(p.start); p.hasDir(words[len(words)-1]) {
			root = path.Clean(words[len(words)-1])
		}
		p.start = ""
	}
	if p.start == "" && (p.has(path.Join(root, "index.php")) || p.hasPHPHandlers()) && plainWord.MatchString(root) {
		p.start, p.startFrom = "apache2-foreground", p.first(path.Join(root, "index.php"), "index.html", "index.htm")
		p.runtimeSetup = []string{apacheSetup(root)}
	}
	if p.needsStart() {
		return noStart("PHP", "for index.php in the root, public/ or web/")
	}
	extensions := p.composer(manifest)
	switch {
	case manifest.Require["laravel/framework"] != "":
		p.names, p.env = append(p.names, "Laravel"), []string{"APP_ENV=production", "LOG_CHANNEL=stderr"}
		p.prepare = slices.Insert(p.prepare, 0, "mkdir -p bootstrap/cache storage/framework/cache storage/framework/sessions storage/framework/views")
		extensions = append(extensions, "pdo_mysql", "pdo_pgsql")
	case manifest.Require["symfony/framework-bundle"] != "":
		p.names, p.env = append(p.names, "Symfony"), []string{"APP_ENV=prod"}
		p.prepare = slices.Insert(p.prepare, 0, "touch .env") // Symfony requires the file, and reads the variables from the environment
		for _, step := range [][2]string{{"symfony/asset-mapper", "importmap:install"}, {"symfonycasts/sass-bundle", "sass:build"},
			{"symfonycasts/tailwind-bundle", "tailwind:build"}, {"symfony/asset-mapper", "asset-map:compile"}} {
			if manifest.Require[step[0]] != "" {
				p.build = append(p.build, "php bin/console "+step[1])
			}
		}
	}
	for _, name := range extensions {
		p.runtimePackages = append(p.runtimePackages, phpExtensions[name]...)
	}
	if slices.Sort(extensions); len(extensions) > 0 {
		p.runtimeSetup = append(p.runtimeSetup, "RUN docker-php-ext-install "+strings.Join(slices.Compact(extensions), " "))
	}
	p.addAssets(true)
	return nil
}

// composer adds the steps that install the packages, and returns the extensions that they require.
func (p *project) composer(manifest composerJSON) (extensions []string) {
	if !p.has("composer.json") {
		return nil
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
	locked := decode[struct{ Packages []composerJSON }](p, "composer.lock").Packages
	if !p.has("composer.lock") || slices.ContainsFunc(locked, func(c composerJSON) bool { return c.Dist.Type != "path" }) {
		p.buildPackages = []string{"git", "unzip"}
	}
	for _, c := range append(locked, manifest) {
		for name := range maps.Keys(c.Require) {
			name, isExtension := strings.CutPrefix(name, "ext-")
			if _, known := phpExtensions[name]; isExtension && known {
				extensions = append(extensions, name)
			}
		}
	}
	return extensions
}

// apacheSetup returns the instruction that makes Apache serve a directory on PORT. Hidden files and Composer's are not served.
func apacheSetup(root string) string {
	dir := path.Join(appDir, root)
	site := []string{"ServerName localhost", "DocumentRoot " + dir, "<Directory " + dir + ">", "AllowOverride All", "Require all granted"}
	if root != "." {
		site = append(site, "FallbackResource /index.php")
	}
	site = append(site, "</Directory>", `RedirectMatch 404 /\.(?!well-known/)`)
	if root == "." {
		site = append(site, `RedirectMatch 404 ^/(vendor/.*\.php|vendor/composer/|composer\.(json|lock)$|Procfile$)`)
	}
	return `RUN a2enmod rewrite && echo 'Listen ${PORT}' >/etc/apache2/ports.conf && printf '%s\n' ` + quote(site...) + " >/etc/apache2/sites-available/000-default.conf"
}
