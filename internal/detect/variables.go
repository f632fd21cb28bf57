package detect

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// variableReads matches, by file extension, the lookups of a variable that have no default.
var variableReads = map[string]string{
	".py":   `(?:os\.environ\[|\b(?:config|env(?:\.\w+)?)\()["']([A-Z][A-Z0-9_]+)["'](?:\][ \t]*(?:[^= \t]|$)|\)|, *cast=[\w()]+\))`,
	".rb":   `ENV\.fetch\(["']([A-Z][A-Z0-9_]+)["']\)[ \t]*(?:[^{d \t]|$)`,
	".php":  `[(,=>.]\s*\$_ENV\[["']([A-Z][A-Z0-9_]+)["']\]\s*[,;).]`,
	".rs":   `\bvar\("([A-Z][A-Z0-9_]+)"\)\s*(?:\.expect\(|\.unwrap\(\)|\?)`,
	".yaml": `%env\((?:(?:resolve|string|bool|int|float|json|csv|base64|trim):)*([A-Z][A-Z0-9_]+)\)%`, // Symfony
	".js":   nodeVariableRead, ".mjs": nodeVariableRead, ".cjs": nodeVariableRead, ".ts": nodeVariableRead,
}

// addressOrSecret matches the names that count in Node.js, which has no lookup that fails.
const addressOrSecret = `([A-Z0-9_]*(?:URI|URL|CLIENT_ID|SECRET|KEY|TOKEN|PASSWORD))`

// nodeVariableRead matches a variable that is used as a value, or that input is compared with: absent input equals an unset secret.
const nodeVariableRead = `(?:[:,]|[^=!]=|\w\(|\breq\.\S+ [=!]==?)\s*process\.env\.` + addressOrSecret + `(?:!| as string)?\s*[,;)}]`

// adjacentRead matches a comma that can end the match of one lookup and begin that of the next, so that two are needed.
var adjacentRead = regexp.MustCompile(`,\s*(?:process\.env\.|\$_ENV\[)`)

// clapVariables returns the variables that set clap's required options.
func clapVariables(text string) (names []string) {
	for _, field := range findAll(`^#\[(?:arg|clap)\(((?:[^\]]*[ ,\n])?env(?: ?=|[,)\n])[^\]]*\]\n(?:pub )?\w+: .*)`, text) {
		if find(`(default|: (?:Option<|Vec<|bool))`, field) == "" {
			names = append(names, cmp.Or(find(`\benv = "(\w+)"`, field), strings.ToUpper(find(`(\w+): [^\n]*\z`, field))))
		}
	}
	return names
}

// noteVariables names the variables that the code reads without a default. It is not a warning, because detection does not see
// the stored variables. image is the text that may set them.
func (p *project) noteVariables(sources []sourceFile, image string) {
	var names, optional []string
	settings := ""
	for _, s := range sources {
		if extension(s.name) == ".py" && s.hasAny("environ", "from_envvar") {
			if find(`^from os import (\*|.*\benviron\b|\([^)]*\benviron\b)`, s.text) != "" { // any other environ is a request of WSGI
				s.text = regexp.MustCompile(`([^.\w])environ\[`).ReplaceAllString(s.text, "${1}os.environ[")
			}
			settings = cmp.Or(settings, find(`\.from_envvar\(["'](\w+)["']`, s.text))
		}
		if pattern := variableReads[extension(s.name)]; pattern != "" && !isToolConfig(s.name) {
			s.text = adjacentRead.ReplaceAllString(s.text, ",$0")
			names = slices.Concat(names, findAll(pattern, s.text), findAll(`^SECRET_KEY *= *os\.(?:getenv|environ\.get)\(["'](\w+)["']\)$`, s.text))
		}
		if extension(s.name) == ".rs" {
			names = append(names, clapVariables(s.text)...)
		}
		if strings.Contains(s.text, "process.env") { // the required fields of a Zod schema
			for _, field := range findAll(`^([A-Z][A-Z0-9_]+: z\..*)(?:,|\.transform\(.*\{)$`, s.text) {
				if name, rule, _ := strings.Cut(field, ":"); find(`(default|optional|nullish|catch)`, rule) == "" && name != "NODE_ENV" {
					names = append(names, name)
				} else {
					optional = append(optional, name) // the code may also copy it into the schema's input
				}
			}
		}
	}
	if _, set := p.spec.Env[settings]; !set && settings != "" && !strings.Contains(image, settings) {
		p.because("Flask reads its settings from the file that the variable %s names; if the project does not have it, add a file for production and set its path with kontiki env set", settings)
	}
	words := regexp.MustCompile(`\W+`).Split(image, -1)
	p.noteUnset(slices.DeleteFunc(names, func(name string) bool { return slices.Contains(words, name) || slices.Contains(optional, name) }))
}

// noteUnset names the variables that are not set and that no earlier note requires.
func (p *project) noteUnset(names []string) {
	noted := strings.Join(p.reasons, "\n")
	names = slices.DeleteFunc(names, func(name string) bool {
		_, set := p.spec.Env[name]
		return set || name == "PORT" || strings.HasPrefix(name, "KONTIKI_") || strings.HasPrefix(name, "CARGO_") || name == "OUT_DIR" || strings.Contains(noted, "variable "+name+" ")
	})
	if len(names) > 0 {
		p.because("the code reads these variables without a default: %s; if the project does not have them, set them with kontiki env set",
			errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), 300))
	}
}

// outgoing matches the passwords that the application sends to another server. A wrong one causes an error.
const outgoing = `((?:DB|DATABASE|SQL|POSTGRES|PG|MONGO|REDIS|CACHE|MAIL|SMTP|MQ|BROKER|ELASTIC|NEO4J|LDAP)\w*PASSWORD)$`

// IsOwnSecret reports whether a variable has a key or password that protects the application itself.
func IsOwnSecret(name string) bool {
	return name == "APP_KEY" || strings.Contains(name, "SECRET") || strings.HasSuffix(name, "PASSWORD") && find(outgoing, name) == ""
}

// noteDefaultSecrets names the variables for secrets that fall back to a literal, with which the application starts and is insecure.
func (p *project) noteDefaultSecrets(sources []sourceFile) {
	const (
		secret = `([A-Z0-9_]*(?:SECRET[A-Z0-9_]*|PASSWORD))`
	)
	const fallback = `(?:(?:[eE]nv(?:_?[vV]ar|_?[sS]tr|\.str)?|environ\.get|ENV\.fetch|\bconfig)\(\s*["']|ENV\[["']|process\.env\.)` + secret + `(?:["'],(?:\s*default=)?|["'][)\]] (?:or|\|\||\?[?:])| (?:\|\||\?\?))\s*["'][^"'\n]`
	// Go has no operator for a default, so the code uses a helper function, cmp.Or or a condition.
	const goFallback = `(?:[gG]et[eE]nv\w*|\benv)\("` + secret + `"(?:, |\)(?:\nif |; )[\w.]+ == "" \{\n(?:s?log\..*\n)?[\w.]+ = )"[^"\n]`
	var names []string
	for _, s := range sources {
		found := findAll(fallback, s.text)
		if extension(s.name) == ".go" {
			found = slices.Concat(findAll(goFallback, s.text), findAll(`\bOr\(os\.Getenv\("`+secret+`"\), "[^"\n]`, s.text))
		}
		if key := find(`^((?:spring\.)?security\.user\.password) *= *[^$\s]`, s.text); key != "" { // Spring Boot 1 has no prefix
			found = append(found, strings.ToUpper(strings.ReplaceAll(key, ".", "_")))
		}
		for _, name := range found {
			if _, set := p.spec.Env[name]; !set && !isToolConfig(s.name) && find(outgoing, name) == "" {
				names = append(names, name)
			}
		}
	}
	if names != nil {
		p.because("these secrets have a default that anyone with the source can read: %s; if the project does not have them, set them with kontiki env set",
			errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), 300))
	}
}

// noteDefaultModes names the variables without which the code selects a development mode. image is the text that may set them.
func (p *project) noteDefaultModes(sources []sourceFile, image string) {
	const fallback = `(?:(?:getenv|environ\.get|ENV\.fetch|\benv)\(["']|process\.env\.)((?:[A-Z]+_)?ENV(?:IRONMENT)?)(?:["'],|["']\) or| \|\|| \?\?)\s*["'](?:dev|development)["']`
	if image += p.read("package.json"); find(`"(next|nuxt)"`, image) != "" { // their servers set it
		image += " NODE_ENV="
	}
	var names []string
	for _, s := range sources {
		if isToolConfig(s.name) || !s.hasAny(`"dev`, "'dev") {
			continue
		}
		for _, name := range findAll(fallback, s.text) {
			if _, set := p.spec.Env[name]; !set && find(`(\b`+name+`=|^[ \t]*ENV +`+name+` )`, image) == "" {
				names = append(names, name)
			}
		}
	}
	if names != nil {
		p.because("these variables default to a development mode, which can reveal code and secrets: %s; if the project does not have them, set a production value with kontiki env set",
			errs.ClipTo(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), 300))
	}
}

// noteFixedSecrets names the files that assign a literal to a key for sessions or tokens.
func (p *project) noteFixedSecrets(sources []sourceFile) {
	const (
		name     = `(?i:(?:jwt|session|cookie|token|auth|app)[_.-]?secret|secret[_.-]?key(?:_base)?|(?:jwt|signing)[_.-]?key)`
		literal  = `(?:\[\]byte\(|b)?["'](?:[^"'\s{$<%#]|[$%#][^"'\s{(][^"'\s]{20})[^"'\n]*["']\)?[,;]?$` // not a template's placeholder
		obvious  = `(?i:(?:key|token)["'\]]* ?(?::?=|:) ?["'](?:my|super|very)[_-]?secret)`               // whatever the key is for
		code     = `(` + name + `["'\]]* ?(?::?=|:) ?` + literal + `|\b(?:s|cookieS)ession\(\{(?:[^}]|\{[^{}]*\})*?\bsecret: ?["'][^"'\n]+["']|NewCookieStore\(\[\]byte\("|` + obvious + `)`
		property = `^([\w.-]*` + name + `) ?= ?[^$\s]`
		// Files for development and translations. The short words must be whole, as in dev.py or appDev.js, unlike devise.js.
		unused = `((?i:example|sample|seed|compose|i18n)|(?:(?:^|[^a-z])(?:dev|lang|local)|Dev|DEV|Lang|Local)(?:el|elop|elopment|uage|e|host|server|setting|config)?s?[^a-z])`
	)
	var found []string
	for _, s := range sources {
		if isToolConfig(s.name) || !s.hasAny("ecret", "SECRET", "Key", "_key", ".key", "-key", "KEY", "CookieStore") || find(unused, s.name) != "" {
			continue
		}
		if extension(s.name) != ".properties" {
			// A later assignment from a variable overrides the literal.
			if rest := regexp.MustCompile("(?m)"+code).ReplaceAllString(s.text, ""); rest != s.text && find(`((?i:env).{0,20}`+name+`)`, rest) == "" {
				found = append(found, s.name)
			}
		} else if key := find(property, s.text); key != "" {
			variable := propertyVariable(key)
			if _, set := p.spec.Env[variable]; !set {
				found = append(found, s.name+" (the variable "+variable+" overrides it)")
			}
		}
	}
	if found != nil {
		p.because("anyone with the source can read the secret key in %s, and may be able to forge sessions or tokens; in production, read a random key from a variable",
			errs.ClipTo(strings.Join(found, ", "), 300))
	}
}

// requireVariable names a variable without which a framework does not start.
func (p *project) requireVariable(name, how string) {
	if _, set := p.spec.Env[name]; !set {
		p.because("the variable %s is required; %s", name, how)
	}
}

// isToolConfig reports whether a file configures a build or test tool, as vite.config.ts and jest.setup.js do.
func isToolConfig(name string) bool {
	return !strings.Contains(name, "/") && (strings.Contains(name, ".config.") || find(`^(jest|vitest|playwright)\.[\w-]+\.`, name) != "")
}

// noteAuthVariables names the variables that Auth.js reads itself, and requires in production behind a proxy.
func (p *project) noteAuthVariables(manifest packageJSON) {
	prefix := map[string]string{"4": "NEXTAUTH", "5": "AUTH"}[find(`^[\^~]?(\d+)\.`, manifest.version("next-auth"))]
	if prefix != "" && p.output == "" {
		p.requireVariable(prefix+"_SECRET", "unless the code gives next-auth a secret, create one with openssl rand -base64 32")
		p.requireVariable(prefix+"_URL", "set it to the project's URL, or signing in with next-auth fails")
	}
}
