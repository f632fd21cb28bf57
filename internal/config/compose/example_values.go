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
)

var (
	assignment  = regexp.MustCompile(`(?m)^(?:export )?(\w+) *=`)
	exampleWord = regexp.MustCompile(`(^|-)(example|sample|dist|template)(-|$)`)
	// exampleSuffix matches the part of a name such as config.example.toml that the real file's name lacks.
	exampleSuffix = regexp.MustCompile(`[._-](example|sample|dist|template)(\.|$)`)
	settingsName  = regexp.MustCompile(`\.(toml|ya?ml|ini|conf|cfg)$|^(config|settings)\.`)
	// localAddress matches a host that is local or a placeholder. The groups are the scheme and the port.
	localAddress  = regexp.MustCompile(`(?:^|[\s,"'])((?:http|ws)s?://)?(?:(?:[\w.-]+\.)?(?:localhost|example\.com)|127\.0\.0\.1|[\w-]+\.local)(?::(\d+))?(?:$|[\s,/"'])`)
	publicHost    = regexp.MustCompile(`\w\.[a-z]{2,}(?:$|[\s,:/"'])`)
	domainName    = regexp.MustCompile(`(?i)(DOMAIN|SERVER_?NAME|ALLOWED_HOSTS|FQDN)$`)
	listenName    = regexp.MustCompile(`(?i)LISTEN|BIND|HEALTH|INTERNAL`)
	databaseName  = regexp.MustCompile(`(db|sql|(^|-)pg)(-|$|pass|pw)|data-?(base|source)|jdbc|dsn`)
	replaceMe     = regexp.MustCompile(`(?i)(^|[^a-z])(change|replace)[ _-]?(me|this|with)`)
	exampleSecret = regexp.MustCompile(`(?i)secret|insecure|password|example|^admin|^1234|^0000`)
)

// examples returns the example files that the source has for a missing file, such as .env.example for .env, as a phrase, or "".
func (l *loader) examples(name string) string {
	if !inTree(name) || l.Promoted || l.hasSecret(name) {
		return ""
	}
	entries, _ := fs.ReadDir(l.tree, path.Dir(name)) // the folder may be absent
	var exact, longer []string
	for _, entry := range entries {
		example, want := slug(entry.Name()), slug(path.Base(name))
		switch rest := slug(exampleWord.ReplaceAllString(example, "-")); {
		case entry.IsDir() || rest == example:
		case rest == want:
			exact = append(exact, path.Join(path.Dir(name), entry.Name()))
		case strings.HasPrefix(rest, want+"-"):
			longer = append(longer, path.Join(path.Dir(name), entry.Name()))
		}
	}
	return errs.ClipTo(cmp.Or(strings.Join(exact, " or "), strings.Join(longer, " or ")), 200)
}

// expectedSettings returns an example file from the folder of the build context that is named like a mount's target, or "". An example
// counts only if the folder lacks the file that it stands for.
func (s *service) expectedSettings(target string) string {
	if s.in.Build == nil {
		return ""
	}
	dir := path.Join(s.in.Build.Context, path.Base(target))
	entries, _ := fs.ReadDir(s.tree, dir) // the folder may be absent
	for _, entry := range entries {
		file := exampleSuffix.ReplaceAllString(entry.Name(), "$2")
		if file != entry.Name() && settingsName.MatchString(file) && !s.inSource(path.Join(dir, file)) {
			return path.Join(dir, entry.Name())
		}
	}
	return ""
}

// withExample extends a hint about a missing file if the source has an example of it.
func (l *loader) withExample(hint, name string) string {
	if examples := l.examples(name); examples != "" {
		return hint + ". To start from the example, copy " + examples + " to " + name + " and edit it"
	}
	return hint
}

// noteExampleEnv points out that a public service may expect a .env file in its build context. That is a warning if the example
// lists secrets that the service does not get, because a secret has no safe default.
func (s *service) noteExampleEnv() {
	if s.out.Image != nil || s.compose.Worker || len(s.in.EnvFiles) > 0 {
		return
	}
	backends := slices.DeleteFunc(slices.Clone(s.services), func(backend *service) bool { // a proxy's back end gets the variables
		return !s.dependsOn(backend) || len(backend.in.EnvFiles) == 0 || backend.in.Build == nil ||
			backend.spec.Build.Context != s.spec.Build.Context || backend.spec.Build.Dockerfile == s.spec.Build.Dockerfile
	})
	if slices.ContainsFunc(backends, (*service).lacksAllVariables) {
		return
	}
	examples := s.examples(path.Join(s.spec.Build.Context, ".env"))
	first, _, _ := strings.Cut(examples, " or ")
	text, _ := readRegular(s.tree, first, MaxSealedFile) // there may be no example
	var secrets []string
	for _, m := range assignment.FindAllStringSubmatch(string(text), maxEntries) {
		passed := slices.ContainsFunc(backends, func(backend *service) bool {
			_, ok := backend.out.Env[m[1]]
			return ok
		})
		if _, listed := s.in.Environment[m[1]]; !listed && !passed && isSecretName(m[1]) {
			secrets = append(secrets, m[1])
		}
	}
	if secrets != nil {
		s.warn(s.at(), `%s lists secrets that the service does not get: %s. List those that it requires under "environment", and set them with kontiki env set`, first, listNames(secrets))
	} else if examples != "" && len(backends) == 0 {
		s.note(s.at(), `%s is not read. If the service requires its variables, list them under "environment"`, examples)
	}
}

// lacksAllVariables reports whether the service requires an absent .env file in a project without variables, which serviceEnvFile reports.
func (s *service) lacksAllVariables() bool {
	return len(s.Variables) == 0 && slices.ContainsFunc(s.in.EnvFiles, func(file types.EnvFile) bool {
		return bool(file.Required) && path.Clean(file.Path) == s.defaultEnvFile() && !s.hasSecret(s.defaultEnvFile())
	})
}

// warnOfExampleValues points out the variables and build arguments whose values only suit the author's machine.
func (c *converter) warnOfExampleValues() {
	webPorts := map[string]bool{"": true, "443": true} // the host ports that browsers may use
	exempt := map[string]bool{}                        // the project's own secrets
	for _, value := range c.Variables {
		exempt[value] = true
	}
	for _, s := range c.services {
		endpoints := s.endpoints()
		for _, p := range s.in.Ports {
			webPorts[p.Published] = webPorts[p.Published] || hasPort(endpoints, int(p.Target))
		}
	}
	_, host, _ := strings.Cut(c.URL, "://")
	samples := map[string]string{} // the values in the example of .env, which anyone with the source can read
	for _, name := range []string{".env.example", ".env.sample", ".env.dist", ".env.template"} {
		text, _ := readRegular(c.tree, name, MaxSealedFile) // there may be no example
		for line := range strings.Lines(string(text)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			samples[name] = strings.Trim(value, `"'`)
		}
	}
	var local, weak []string
	for _, s := range c.services {
		if s.isDatastore() || s.compose.HostNetwork {
			continue
		}
		values := maps.Clone(s.out.Env)
		if s.in.Build != nil {
			maps.Copy(values, s.in.Build.Args.ToMapping())
		}
		for name, value := range values {
			if isPrivate(name) {
				continue
			}
			m := localAddress.FindStringSubmatch(value)
			if m != nil && webPorts[m[2]] && (m[1]+m[2] != "" || domainName.MatchString(name)) && !listenName.MatchString(name) &&
				!publicHost.MatchString(localAddress.ReplaceAllString(value, " ")) && (host == "" || !strings.Contains(value, host)) {
				local = append(local, name)
			} else if strings.HasPrefix(value, "http://0.0.0.0") && !listenName.MatchString(name) && !strings.HasSuffix(name, "URLS") { // ASP.NET listens on its URLS
				local = append(local, name)
			}
			published := isSecretName(name) && value != "" && value != "null" && samples[name] == value // to Laravel, null is unset
			if !exempt[value] && (published || (replaceMe.MatchString(value) || (isSecretName(name) || strings.HasSuffix(name, "_PIN")) && exampleSecret.MatchString(value)) && !strings.Contains(value, "/")) &&
				!slices.ContainsFunc(c.services, func(db *service) bool { return db.hasPassword(name, value) }) {
				weak = append(weak, name)
			}
		}
	}
	at := c.origins.find(keyPath{"services"})
	if len(local) > 0 {
		c.warn(at, "these variables contain an address such as localhost or example.com, which does not lead to the project: %s. "+
			"If the application uses them for links, redirects or API requests, change them to its public address", listNames(local))
	}
	if len(weak) > 0 {
		c.warn(at, "these variables appear to have example values: %s. "+
			"Replace them, and use random values for secrets. If a service has already stored one, change it there too", listNames(weak))
	}
}

// hasPassword reports whether s is a datastore, and another service's variable holds its password. An equal value is not enough,
// because the datastore is private and an account of the application is not.
func (s *service) hasPassword(variable, value string) bool {
	if !s.isDatastore() {
		return false
	}
	words := slug(variable)
	refers := databaseName.MatchString(words) || strings.Contains("-"+words+"-", "-"+slug(s.in.Name)+"-") || slices.ContainsFunc(strings.Split(words, "-"), datastoreImage.MatchString)
	for name, password := range s.out.Env {
		if password == value && strings.Contains(name, "PASS") && (refers || name == variable) {
			return true
		}
	}
	return false
}

func listNames(names []string) string { return errs.ClipTo(strings.Join(sortedSet(names), ", "), 300) }
