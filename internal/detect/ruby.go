package detect

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

var rubyVersions = []string{"3.4", "3.3", "4.0", "3.2", "3.1", "3.0", "2.7"}

func detectRuby(p *project) error {
	gemfile, lock := p.read("Gemfile"), p.read("Gemfile.lock")
	uses := p.usesGem
	version := p.lockedVersion("Ruby", rubyVersions, p.first("Gemfile.lock", "Gemfile"), rubyLimits(gemfile, lock), request{find(`^ruby[ (]+((?:["'][^"'\n]+["'][, ]*)+)`, gemfile), "Gemfile"},
		p.versionFile(".ruby-version"), p.toolVersion("ruby"), request{find(`^RUBY VERSION\s+ruby (\d+\.\d+)`, lock), "Gemfile.lock"})
	p.buildImage, p.runtimeImage = "ruby:"+version, "ruby:"+version+"-slim"
	p.env = []string{"RACK_ENV=production", "GEM_HOME=/opt/bundle", "BUNDLE_PATH__SYSTEM=true", "PATH=/opt/bundle/bin:$PATH", "BUNDLE_WITHOUT=development:test"}
	p.manifests, p.install = p.existing("Gemfile", "Gemfile.lock", ".ruby-version", ".tool-versions", "vendor/cache"), []string{"mkdir -p /opt/bundle", "bundle install"}
	p.artifacts = []string{"COPY --from=build /opt/bundle /opt/bundle"}
	p.supportOldRuby(version, lock)
	p.because("dependencies are installed with Bundler (%s)", p.first("Gemfile.lock", "Gemfile"))
	if find(`^  (ruby|\S+-linux\S*)$`, lock) != "" {
		p.env = append(p.env, "BUNDLE_FROZEN=true")
	} else { // Bundler must add this platform to a lock file from Windows or macOS, and keeps the locked versions
		p.prepare = []string{"bundle install"}
	}
	for _, local := range findAll(`\bpath(?::|\s*=>)?\s*["']([^"']+)`, gemfile) {
		p.copyLocal(local)
	}
	if find(`^\s*(gemspec|eval_gemfile|require_relative)\b`, gemfile) != "" {
		p.copyLocal(".")
	}
	p.addLibraries(uses, map[string]string{"libpq5": "pg", "libmariadb3": "mysql2", "libsqlite3-0": "sqlite3", "libvips42": "ruby-vips", "imagemagick": "mini_magick|(?:kt-)?paperclip",
		"file": "(?:kt-)?paperclip", "shared-mime-info": "mimemagic"})
	if removed := find(`^    mimemagic \((0\.3\.[0-6])\)`, lock); removed != "" && !p.hasDir("vendor/cache") {
		p.warn("Gemfile.lock has mimemagic %s, which was removed from RubyGems, so the build fails. Run: bundle update mimemagic", removed)
	}
	if uses("execjs|uglifier|terser|coffee-rails") && !uses("mini_racer") && !uses("jekyll|github-pages") { // ExecJS requires a runtime when it is loaded
		p.runtimePackages, p.buildPackages = append(p.runtimePackages, "nodejs"), append(p.buildPackages, "nodejs")
	}
	if find(`^    nio4r \((2\.5\.[0-8])\)`, lock) != "" && slices.Compare(numbers(version), []int{3, 2}) >= 0 && p.settings.Image == "" { // GCC 14 makes this warning an error
		p.buildSetup = append(p.buildSetup, "ENV BUNDLE_BUILD__NIO4R=--with-cflags=-Wno-error=incompatible-pointer-types")
	}
	p.rewriteCommands(throughBundler)
	start, from, server := "", "config.ru", rackServer(gemfile, uses)
	switch {
	case p.has("config/application.rb") && uses("rails|railties"):
		p.rails(uses("sprockets|propshaft|sprockets-rails|webpacker|vite_rails") && !strings.Contains(p.read("config/application.rb"), "api_only = true"))
		p.findRailsData()
		if old := find(`^    railties \(([1-4]\.[\d.]+)`, lock); old != "" {
			p.warn("Gemfile.lock has Rails %s, and the generated build is likely to fail before Rails 5. Upgrade Rails, or add a Dockerfile", old)
		}
		p.checkRailsSetup(gemfile)
		p.checkMailerHost(uses)
		start, from = "bundle exec rails server --binding 0.0.0.0 --port $PORT", "Rails"
		p.reportRailsWorker(cmp.Or(p.start, start))
	case p.needsStart() && p.has("_config.yml") && (uses("jekyll|github-pages") || p.isJekyllTheme(gemfile)):
		p.names, p.env = append(p.names, "Jekyll"), append(p.env, "JEKYLL_ENV=production")
		p.build, p.output = []string{"bundle exec jekyll build"}, "_site"
		p.checkJekyllSettings(uses)
		if _, set := p.spec.Env["PAGES_REPO_NWO"]; !set && uses("github-pages") && find(`^(repository):`, p.read("_config.yml")) == "" {
			p.because("github-pages may require the repository's name; if the build fails without it, add repository: OWNER/NAME to _config.yml, or set the variable PAGES_REPO_NWO")
		}
	case p.has("config.ru") && server == "puma":
		start = "bundle exec puma --bind tcp://0.0.0.0:$PORT"
	case p.has("config.ru") && server == "thin":
		start = "bundle exec thin start --address 0.0.0.0 --port $PORT"
	case p.has("config.ru") && server == "unicorn":
		start = "bundle exec unicorn --env production --listen 0.0.0.0:$PORT"
	case p.has("config.ru") && uses("passenger"):
		if p.needsStart() {
			return unsupported("project runs on Passenger, which compiles its server at startup", "run bundle add puma")
		}
	case p.has("config.ru") && p.needsStart() && numbers(version)[0] >= 3 && !uses("webrick|falcon"):
		return unsupported("Gemfile has no web server for config.ru", "run bundle add puma")
	case p.has("config.ru"):
		start = "bundle exec rackup --host 0.0.0.0 --port $PORT"
	case p.sinatraFile() != "" && uses("sinatra"):
		from = p.sinatraFile()
		start = "bundle exec ruby " + from + " -o 0.0.0.0 -p $PORT"
	}
	if p.needsStart() {
		if from == "config.ru" && start != "" && isDevelopmentGem(gemfile, server) {
			p.warn(developmentGemWarning, server)
		}
		if p.start, p.startFrom = start, from; start == "" {
			return noStart("Ruby", "for a Rails application or config.ru")
		}
	}
	return nil
}

// supportOldRuby installs Bundler 2 if the lock file requires it, because the images before Ruby 2.7 have Bundler 1. It warns about
// images from before 2020, which set a BUNDLE_PATH that conflicts with BUNDLE_PATH__SYSTEM.
func (p *project) supportOldRuby(version, lock string) {
	if p.settings.Image != "" || slices.Compare(numbers(version), []int{2, 7}) >= 0 {
		return
	}
	if bundler := find(`^BUNDLED WITH\s+(2\.[\d.]+)$`, lock); bundler != "" {
		p.install = slices.Insert(p.install, 1, "gem install bundler --no-document --version "+bundler)
	}
	if resolveVersion("<2.4.9 || 2.5 <2.5.7 || 2.6 <2.6.5", []string{version}) == version {
		p.warn("the image of Ruby %s has outdated settings for Bundler, so the build is likely to fail. Select 2.4.10, 2.5.9, 2.6.10 or a later series in the Gemfile and .ruby-version, "+
			"and run: bundle install", version)
	}
}

// sinatraFile returns the file that starts a Sinatra application, or "". Beside another stack, the less usual names may be tools.
func (p *project) sinatraFile() string {
	if p.first("package.json", "composer.json", "index.php", "go.mod", "Cargo.toml")+p.first(javaMarkers...) != "" {
		return p.first("app.rb")
	}
	return p.first("app.rb", "main.rb", "server.rb")
}

// isJekyllTheme reports whether the Gemfile gets Jekyll through a gemspec. Beside an application, that site may be its documentation.
func (p *project) isJekyllTheme(gemfile string) bool {
	return find(`^\s*(gemspec)\b`, gemfile) != "" && p.first("config.ru", "app.rb", "package.json") == "" &&
		p.mentions(`\.add_(?:runtime_)?dependency[ (]+["']jekyll["']`, "*.gemspec")
}

// checkJekyllSettings warns about settings that were built into Jekyll 2.
func (p *project) checkJekyllSettings(uses func(string) bool) {
	config := p.read("_config.yml")
	if find(`^    jekyll \(([12])\.`, p.read("Gemfile.lock")) != "" {
		return
	}
	if old := findAll(`^(relative_permalinks: *true|markdown: *(?:redcarpet|rdiscount))`, config); old != nil {
		p.warn("current versions of Jekyll reject these settings: %s. Remove them from _config.yml", strings.Join(strings.Fields(strings.Join(old, ", ")), " "))
	}
	if find(`^(paginate): *\d`, config) != "" && !uses(`jekyll-paginate\S*?|github-pages`) && find(`^\s*(gemspec)`, p.read("Gemfile")) == "" {
		p.warn("_config.yml sets paginate, but the plugin is missing, so lists of posts are empty. Add jekyll-paginate to the Gemfile, and to plugins in _config.yml")
	}
}

// checkRailsSetup warns if a Rails application lacks a settings file, sendmail or a production web server.
func (p *project) checkRailsSetup(gemfile string) {
	requireFile := func(name, condition string) {
		if example := cmp.Or(p.glob(name+"*example*", name+"*sample*", name+"*dist*")...); example != "" && !p.has(name+".yml") && !p.has(name+".yml.enc") {
			p.warn("%s.yml is not in the source. %s, create it from %s, read its secrets from variables, and check that .gitignore does not exclude it", name, condition, example)
		}
	}
	requireFile("config/database", "Unless DATABASE_URL is enough for the application")
	if p.mentions(`^\s*has_(?:one|many)_attached\b`, "app/models/*.rb") && !p.hasDir("config/storage") {
		requireFile("config/storage", "To store uploads with Active Storage")
	}
	// Rails takes secret_key_base from a variable.
	if slices.ContainsFunc(p.readSources(p.glob("config/*.rb", "config/environments/production.rb", "config/initializers/*.rb")), func(s sourceFile) bool {
		return strings.Contains(strings.ReplaceAll(s.text, "secrets.secret_key_base", ""), "Rails.application.secrets")
	}) {
		requireFile("config/secrets", "To give Rails.application.secrets its values")
	}
	if find(`^[^#\n]*\b(delivery_method) *= *:sendmail[ \t]*(?:#.*)?$`, p.read("config/environments/production.rb")) != "" && !p.sendsMail() {
		p.warn("config/environments/production.rb delivers email with sendmail, which the image lacks, so no email is sent. Set delivery_method to :smtp, and read smtp_settings from variables")
	}
	if find(`^[ \t]*config\.(public_file_server\.enabled) *= *false\b`, p.read("config/environments/production.rb")) != "" && p.hasDir("app/assets") &&
		find(`^[^#\n]*(asset_host)`, p.read("config/environments/production.rb")) == "" {
		p.warn("config/environments/production.rb turns off public_file_server, so nothing serves the assets. Set config.public_file_server.enabled to true")
	}
	const server = `^\s*gem\s+["'](puma|thin|unicorn|falcon|webrick|passenger|iodine)["']`
	if gem := find(server, gemfile); gem != "" && find(server, productionGems(gemfile)) == "" && p.needsStart() {
		p.warn(developmentGemWarning, gem)
	}
}

const developmentGemWarning = "the Gemfile has %s only for development or tests, so no web server is installed. Move it out of that group"

// productionGems returns a Gemfile without the groups that are not installed.
func productionGems(gemfile string) string {
	return regexp.MustCompile(`(?ms)^group(?:[ ,]+:(?:development|test))+ do$.*?^end\b`).ReplaceAllString(gemfile, "")
}

func isDevelopmentGem(gemfile, name string) bool {
	gem := `^\s*gem\s+["'](` + name + `)["']`
	return find(gem, gemfile) != "" && find(gem, productionGems(gemfile)) == ""
}

// rackServer returns the gem that serves config.ru, or "". It prefers one that is installed in production.
func rackServer(gemfile string, uses func(string) bool) string {
	used := slices.DeleteFunc([]string{"puma", "thin", "unicorn"}, func(gem string) bool { return !uses(gem) })
	if i := slices.IndexFunc(used, func(gem string) bool { return !isDevelopmentGem(gemfile, gem) }); i >= 0 {
		return used[i]
	}
	return cmp.Or(used...)
}

// checkMailerHost warns if the links in emails, which often contain tokens, lead to a placeholder or to another platform.
func (p *project) checkMailerHost(uses func(string) bool) {
	const file = "config/environments/production.rb"
	text := p.read(file)
	value := find(`^[^#\n]*action_mailer\.default_url_options *= *\{[^}]*?\bhost(?::| *=>) *([^\s,}]+)`, text)
	if variable := find(`^(\w+)$`, value); variable != "" {
		value = find(`^[ \t]*`+variable+` *= *(\S+)`, text)
	}
	host := find(`^["'](?:https?://)?(`+platformHost+`|(?:www\.)?example\.(?:com|org)|localhost)[/:"']`, value)
	if host != "" && (uses("devise") || slices.ContainsFunc(p.glob("app/mailers/*.rb"), func(name string) bool { return name != "app/mailers/application_mailer.rb" })) {
		p.warn("links in emails, such as those that reset a password, point to %s. In %s, set the host in default_url_options to ENV[\"KONTIKI_PUBLIC_HOST\"]", errs.Clip(host), file)
	}
}

func (p *project) rails(assets bool) {
	p.names = append(p.names, "Rails")
	p.because("Rails (config/application.rb)")
	p.env = append(p.env, "RAILS_ENV=production", "RAILS_LOG_TO_STDOUT=1", "RAILS_SERVE_STATIC_FILES=1")
	p.scripts = p.existing("bin/rails", "bin/rake", "bin/bundle")
	p.noteMigrations()
	p.requireVariable("SECRET_KEY_BASE", "create it with rails secret, or set RAILS_MASTER_KEY instead")
	secrets := find(`^production:.*\n((?:(?:[ #].*)?(?:\n|\z))*)`, p.read("config/secrets.yml"))
	p.noteUnset(findAll(`^[^#\n]*<%= *ENV(?:\[|\.fetch\()["'](\w+)["'][\])] *%>`, secrets))
	p.prepare = append(p.prepare, "mkdir -p log tmp/pids")
	if strings.Contains(p.read("config/puma.rb"), "processor_count") && len(p.workers) == 0 { // the node's cores may not fit into the memory limit
		p.runtimeSetup = append(p.runtimeSetup, "ENV WEB_CONCURRENCY="+p.workerCount(defaultMemory, 8))
	}
	if assets {
		p.build = []string{`SECRET_KEY_BASE="${SECRET_KEY_BASE:-unused}" bundle exec rails assets:precompile`}
		if slices.Contains(p.runtimePackages, "libvips42") && p.output+p.settings.Image+p.settings.RuntimeImage == "" { // the task loads the gems
			p.buildPackages = append(p.buildPackages, "libvips42")
		}
		p.addAssets(false)
	}
}

// railsAssetCommands returns the commands for the build scripts that create Rails assets. With jsbundling-rails or cssbundling-rails,
// assets:precompile runs the scripts itself.
func (p *project) railsAssetCommands(manifest packageJSON, manager string) (commands []string) {
	const dir = "app/assets/builds"
	if p.hasContent(dir) || p.mentions(`^[^#\n]*bundling-rails`, "Gemfile", "Gemfile.lock") {
		return nil
	}
	for _, name := range findAll(`^(build[\w:-]*)$`, strings.Join(slices.Sorted(maps.Keys(manifest.Scripts)), "\n")) {
		script := strings.ReplaceAll(manifest.Scripts[name], "/dev/null", "")
		if strings.Contains(script, dir) && find(`(clean|clobber)`, name) == "" && find(`(\b(?:watch|serve|dev|development|test)\b| -w\b)`, name+" "+script) == "" {
			commands = append(commands, manager+" run "+name)
		}
	}
	return commands
}

// throughBundler makes the Ruby programs in a command use the locked gems.
func throughBundler(command string) string {
	return regexp.MustCompile(`((?:^|&&|;)\s*(?:\w+=\S*\s+)*)(ruby|rails|rake|rackup|puma|thin|unicorn|sidekiq|good_job|clockwork)(\s|$)`).ReplaceAllString(command, "${1}bundle exec $2$3")
}

// rubyLimits returns the versions of Ruby that the locked or pinned releases of common gems support. A lock file does not record them.
func rubyLimits(gemfile, lock string) (limits []string) {
	for _, row := range [][3]string{{"railties", "6.0", "2.7"}, {"railties", "7.0.1", "3.0"}, {"railties", "7.1", "3.3"}, {"activerecord", "6.0", "2.7"}, {"jekyll", "3.9", "2.7"}, {"jekyll", "4.4", "3.3"},
		{"nokogiri", "1.13", "3.0"}, {"nokogiri", "1.14", "3.1"}, {"nokogiri", "1.16", "3.2"}, {"nokogiri", "1.18", "3.3"}, {"liquid", "4.0.4", "3.1"}, {"sinatra", "3.0", "3.3"}} {
		gem := `^\s*gem\s+["']` + strings.Replace(row[0], "railties", "rails", 1) + `["'],\s*["']`
		locked := cmp.Or(find(`^    `+row[0]+` \((\d+(?:\.\d+)*)`, lock), find(gem+`=? ?(\d+(?:\.\d+)*)`, gemfile))
		if series := find(gem+`~> ?(\d+(?:\.\d+)*)\.\d+["']`, gemfile); locked == "" && series != "" {
			locked = series + ".999"
		}
		if locked != "" && slices.Compare(numbers(locked), numbers(row[1])) < 0 {
			limits = append(limits, "<="+row[2])
		}
	}
	if find(`^BUNDLED WITH\s+(1)\.`, lock) != "" { // Bundler switches to the locked version, which calls methods that Ruby 3.2 removed
		limits = append(limits, "<=3.1")
	}
	return limits
}

// usesGem reports whether the Gemfile or its lock file has a gem whose name matches a pattern.
func (p *project) usesGem(gem string) bool {
	return find(`^(?:\s*gem\s+["']|    )(`+gem+`)["' ]`, p.read("Gemfile")+"\n"+p.read("Gemfile.lock")) != ""
}
