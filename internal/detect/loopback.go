package detect

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

const (
	// localDatabase matches the address of a database server on the loopback interface: a URL, or the host among a driver's options.
	localDatabase = `(?i)((?:(?:mongodb|postgres(?:ql)?|mysql|mariadb|redis)(?:\+\w+)?://(?:[^\s/]*@)?|@tcp\(|mysqli(?:_connect)?\(\s*["']|` +
		`(?:host|server)(?:name)?["'\]]*\s*(?:=>|[:=,])\s*["']?)(?:localhost|127\.0\.0\.1)\b)`
	// localRedis matches an address of Redis on the loopback interface that is a whole argument or setting, and not a default.
	localRedis = `((?:\bAddr:|"LOCATION":|'LOCATION':|(?:BROKER_URL|REDIS_URL|broker) ?=|(?:from_url|Redis|Client::open)\(|"tcp",) ?["'](?:redis://(?:localhost|127\.0\.0\.1)\b|(?:localhost|127\.0\.0\.1):6379)|` +
		`Redis\((?:host=)?["'](?:localhost|127\.0\.0\.1)["']|["'](?:localhost|127\.0\.0\.1)["'], ?6379\))`
	// defaultRedis matches a client of Redis that is created without an address, and so connects to localhost.
	defaultRedis = `(\b(?:[rR]edis\.createClient|redis\.(?:Strict)?Redis|new (?:IO)?Redis)\(\)|\bcreateClient\b.*["']redis["'](?s:.*)[= ]createClient\(\))`
	// addressLookup matches the signs that a variable selects a database server.
	addressLookup = `(?i)((?:env|\$\{|\bconfig\().{0,40}(?:db|database|mongo|sql|redis|postgres|pg|ur[il]|host)|dj_database_url|heroku|BaseSettings)`
	// localURL matches a URL on the loopback interface that is requested, or assigned to a name for an address.
	localURL = `(?i)(?:(?:url|urlroot|host|endpoint)["']?\s*(?:=>|[:=,])|\b(?:fetch|axios(?:\.\w+)?|io)\()\s*["'\x60](https?://(?:localhost|127\.0\.0\.1)(?::\d{2,5})?)[/"'\x60]`
)

var databasePorts = []string{"3306", "5432", "6379"}

// mayUseLoopback reports whether a file names the loopback interface and may be used in production.
func (s sourceFile) mayUseLoopback() bool {
	return s.hasAny("localhost", "127.0.0.1") && s.mayRunInProduction()
}

func (s sourceFile) mayRunInProduction() bool {
	return find(`(?i)(dev|local|example|sample|seed|compose|migrat|liquibase)`, s.name) == ""
}

// reportLocalDatabase warns about the files that connect to a database on localhost, if no variable can select another server.
func (p *project) reportLocalDatabase(sources []sourceFile) {
	var found, redis []string
	// One file often overrides the settings of another.
	fixedRedis := !slices.Contains(p.names, "Spring Boot") && !slices.ContainsFunc(sources, func(s sourceFile) bool {
		return s.hasAny("BaseSettings", "from_prefixed_env", "AutomaticEnv(") ||
			s.hasAny("redis", "Redis", "REDIS") && find(`(?i)((?:env|\$\{|\bconfig\().{0,40}redis)`, s.text) != ""
	})
	create, fix := "Create one with kontiki db add", "read its address from a variable such as DATABASE_URL"
	for _, s := range sources {
		// The client for PHP gets its address from a later call.
		if fixedRedis && s.hasAny("Redis()", "createClient()") && extension(s.name) != ".php" && s.mayRunInProduction() && find(defaultRedis, s.text) != "" {
			redis = append(redis, s.name)
		}
		if !s.mayUseLoopback() {
			continue
		}
		address := find(localDatabase, regexp.MustCompile(`(?i)\b(mail|smtp)[^\n/]*\n?[^\n/]*host.*`).ReplaceAllString(s.text, ""))
		if fixedRedis && find(localRedis, s.text) != "" {
			redis = append(redis, s.name) // a variable for another database does not override it
			address = find(localDatabase, regexp.MustCompile(localRedis).ReplaceAllString(s.text, ""))
		}
		if address == "" || find(addressLookup, s.text) != "" || !strings.Contains(address, "//") && find(`(?i)(mysql|postgres|psycopg|mongo|redis|["']pg["']|db_?(?:name|host)|database)`, s.text) == "" {
			continue
		}
		if dialects := findAll(`\bdialect: *["'](\w+)`, s.text); slices.Equal(dialects, []string{"sqlite"}) && !strings.Contains(address, "//") { // it ignores the host
			continue
		}
		if slices.Contains(p.names, "Spring Boot") && extension(s.name) != ".java" {
			variable := p.springVariable(s.name, address)
			if slices.ContainsFunc(slices.Collect(maps.Keys(p.spec.Env)), func(name string) bool { return strings.HasPrefix(name, "SPRING_") || name == variable }) {
				continue
			}
			if variable == springURL {
				fix = "override the address with variables, such as SPRING_DATASOURCE_URL (a jdbc: URL), SPRING_DATASOURCE_USERNAME and SPRING_DATASOURCE_PASSWORD"
			} else if found == nil {
				fix = "override the address with the variable " + errs.Clip(variable)
			}
		} else if scheme := strings.ToLower(find(`^(\w+)`, address)); found == nil && scheme == "redis" {
			create, fix = "Create one with kontiki db add PROJECT redis", "read its address from a variable such as REDIS_URL"
		} else if found == nil && scheme == "mongodb" { // kontiki db add has no such engine
			create, fix = "Run MongoDB as a service of a compose file", "read its address from a variable such as MONGODB_URI"
		}
		found = append(found, s.name)
	}
	if redis != nil {
		p.warn("%s connects to Redis on localhost, and none runs in the container. Create one with kontiki db add PROJECT redis or use another server, "+
			"and read its address from a variable such as REDIS_URL", errs.ClipTo(strings.Join(slices.Compact(redis), ", "), 200))
	}
	if found == nil {
		return
	}
	if len(found) > 1 {
		fix += ". The same applies to " + errs.ClipTo(strings.Join(found[1:], ", "), 200)
	}
	p.warn("%s connects to a database on localhost, and none runs in the container. %s or use another server, and %s", found[0], create, fix)
}

// reportComposeHosts warns about a file that connects to a database of the unused compose file, if no variable can select another
// server. A file for a particular way of deploying counts only if the Dockerfile names it.
func (p *project) reportComposeHosts(sources []sourceFile, dockerfile string) {
	const host = `(?i)(?:(?:mongodb|postgres(?:ql)?|mysql|mariadb|redis)(?:\+\w+)?://(?:[^\s/]*@)?|@tcp\(|(?:host(?:name)?|addr(?:ess)?)["'\]]* ?(?:=>|[:=]) ?["']|^[\w.]*host ?[:=] ?)([\w-]+)(?:[:/"']|$)`
	file := cmp.Or(p.glob(composeFiles...)...)
	if file == "" || slices.ContainsFunc(sources, func(s sourceFile) bool {
		return s.hasAny("BaseSettings", "from_prefixed_env", "AutomaticEnv(", "envconfig")
	}) {
		return
	}
	compose := p.read(file)
	databases := slices.DeleteFunc(composeServices(compose), func(service string) bool {
		return find(`^ +image: *["']?(?:\S*/)?(postgres|postgis|mysql|mariadb|mongo|redis|valkey)(?:[:"'\s]|$)`, service) == ""
	})
	for _, s := range sources {
		unused := find(`(?i)(docker|deploy|k8s|helm|ansible|(?:^|/)ci\b|^(?:archive|backup|old)/)`, s.name) != "" && !strings.Contains(dockerfile, s.name)
		if len(databases) == 0 || unused || !s.mayRunInProduction() || within(s.name, "src/main/resources") || s.name == "config/database.yml" { // variables override these settings of Spring and Rails
			continue
		}
		for _, name := range findAll(host, s.text) {
			// The text of a service lacks the first letter of its name.
			if slices.ContainsFunc(databases, func(service string) bool { return strings.HasPrefix(service, name[1:]+":") }) && strings.Contains(compose, " "+name+":") && find(addressLookup, s.text) == "" {
				p.warn("%s connects to the host %s, a service of %s, which is not deployed. Pass -f %s, or create a database with kontiki db add and read its address from a variable",
					s.name, errs.Clip(name), file, path.Join(p.dir, file))
				return
			}
		}
	}
}

// reportLocalURLs warns about the files that have a fixed URL on localhost, and show no sign of choosing another one in production.
func (p *project) reportLocalURLs(sources []sourceFile) {
	var found []string
	for _, s := range sources {
		if !s.mayUseLoopback() || isToolConfig(s.name) || find(`(?i)(swagger|openapi|proxy|health)`, s.name) != "" {
			continue
		}
		if url := find(localURL, s.text); url != "" && find(`(?i)(env.{0,40}(?:url|host|endpoint)|NODE_ENV|\bprod(?:uction)?\b|BaseSettings|openapi|swagger)`, s.text) == "" {
			found = append(found, url+" ("+s.name+")")
		}
	}
	if found != nil {
		p.warn("the code has a fixed address on localhost, which visitors cannot reach: %s. If it is used for links or requests, change it to a public address",
			errs.ClipTo(strings.Join(found, ", "), 300))
	}
}

// reportLocalDefaults names the variables whose default is a URL on localhost. An application may have them among its stored variables.
// A site gets a warning, because its build succeeds without them. If ignore is not nil, it selects variables to leave out.
func (p *project) reportLocalDefaults(sources []sourceFile, ignore func(name string) bool) {
	const fallback = `(?:(?:get[eE]nv\w*|environ\.get|ENV\.fetch|\benv)\(["']|\benv\.|\$\{)([A-Z][A-Z0-9_]+)(?:(?:["'],|["']\) or| \|\|| \?\?)\s*["'\x60]|:)[\w+:]+://(?:[^\s/]*@)?(?:localhost|127\.0\.0\.1)\b`
	const databaseHost = `(?:getenv|environ\.get|ENV\.fetch|\benv)\(["']((?:DB|DATABASE|REDIS|POSTGRES|MYSQL|MONGO)\w*HOST)["'],\s*["'](?:localhost|127\.0\.0\.1)["']`
	var names []string
	for _, s := range sources {
		if !s.mayUseLoopback() || isToolConfig(s.name) || strings.Contains(strings.ToLower(s.name), "proxy") {
			continue
		}
		names = append(names, slices.DeleteFunc(append(findAll(fallback, s.text), findAll(databaseHost, s.text)...), func(name string) bool {
			_, set := p.spec.Env[name]
			return set || ignore != nil && ignore(name)
		})...)
	}
	switch list := errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), 300); {
	case list == "":
	case p.output != "":
		p.warn("the site's links or requests point to localhost unless these variables are set: %s. If the project does not have them, set them with kontiki env set and deploy again", list)
	default:
		p.because("these variables default to an address on localhost: %s; if the project does not have them, set them with kontiki env set", list)
	}
}

// reportLocalSiteURL warns about a generator that is configured with an address on localhost, which it writes into links and feeds.
func (p *project) reportLocalSiteURL() {
	const setting = `(?i)^[ \t]*(?:site|url|site_?url|base_?url)[ \t]*[:=][ \t]*["']?(https?://(?:localhost|127\.0\.0\.1)(?::\d+)?)/?["']?,?[ \t]*$`
	if build := strings.Join(p.build, " ") + p.settings.Command + p.read("package.json"); find(`(--(?:site|baseURL)\b|jekyll.*--config)`, build) != "" {
		return
	}
	for _, name := range p.glob("astro.config.*", "docusaurus.config.*", "gatsby-config.*", "_config.yml", "hugo.toml", "zola.toml", "config.toml") {
		if url := find(setting, p.read(name)); url != "" {
			p.warn("%s sets the site's address to %s, so absolute links, feeds and the sitemap point there. Change it to the project's URL", name, url)
			return
		}
	}
}

// reportListener warns about a Go or Rust program that shows no sign of reading PORT, and has another address or default port anywhere in its code.
// That port is not used, because it may belong to another listener.
func (p *project) reportListener(sources []sourceFile) {
	const (
		address     = `(?:http\.Server\{[^}]*?\bAddr:\s*|ListenAndServe\(|\b(?:addr|bind|listen): )"([\w.]*:\d{2,5})"`
		anyHost     = `\b(?:Listen|Bind|HTTP)?Addr(?:ess)?: +"(?:0\.0\.0\.0)?(:\d{2,5})"` // a client's address has a host
		defaultsTo  = `(?i)\b(?:default_?)?port(?:: u16)? :?= (?:[\w.]+\.unwrap_or\()?"?([3-9]\d{3})\b`
		mayReadPort = `(\("PORT"|(?:\{|(?i:env).{0,20})\bPORT\b|\b8080\b|envconfig|AutomaticEnv)`
	)
	sources = slices.DeleteFunc(slices.Clone(sources), func(s sourceFile) bool {
		return extension(s.name) == ".go" && slices.Contains(p.otherPrograms, path.Dir(s.name))
	})
	// A port in the settings does not make a loopback address reachable.
	configured := p.spec.Container.Port != 0 && !slices.ContainsFunc(p.warnings, func(w string) bool { return strings.Contains(w, "receives no requests") })
	if !p.portUnknown && !configured || !strings.HasPrefix(p.start, "bin/") && p.start != "./start-app" || strings.Contains(p.start, " ") ||
		slices.ContainsFunc(sources, func(s sourceFile) bool { return find(mayReadPort, s.text) != "" }) {
		return
	}
	for _, s := range sources {
		if ext := extension(s.name); ext != ".go" && ext != ".rs" || strings.Contains(s.text, "pprof") {
			continue
		}
		host, port, _ := strings.Cut(cmp.Or(find(address, s.text), find(anyHost, s.text)), ":")
		if slices.Contains(databasePorts, port) {
			continue
		}
		if (host == "localhost" || host == "127.0.0.1") && (!configured || port == strconv.Itoa(p.spec.Container.Port)) {
			p.warn(loopbackWarning, s.name)
		}
		if port = cmp.Or(port, find(defaultsTo, s.text)); port != "" && !configured && !slices.Contains(databasePorts, port) {
			p.warn(portWarning, s.name, port, defaultPort, port)
			return
		}
	}
}

// reportLocalFlags warns about a Go flag for the application's domain that defaults to localhost. reportLocalURLs covers URLs.
func (p *project) reportLocalFlags(sources []sourceFile) {
	for _, d := range p.goFlags(sources) {
		if find(`^((?:cookie_?)?domain)$`, d.name) != "" && find(`(localhost|127\.0\.0\.1)`, d.value) != "" {
			p.warn("the flag %s in %s defaults to localhost, so links or cookies may not work. Set it to the project's domain in build.start in kontiki.yaml", d.flag, d.file)
			return
		}
	}
}
