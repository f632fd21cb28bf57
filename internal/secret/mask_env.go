package secret

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"kontiki/fsm"
)

// SensitiveName reports whether a variable's name suggests a secret.
func SensitiveName(name string) bool { return secretName.MatchString(name) }

// Sensitive reports whether a variable's value may be a secret, and must therefore not be stored unencrypted.
func Sensitive(name, value string) bool { return SensitiveName(name) || !plainValue.MatchString(value) }

// HasCredentials reports whether a value is a URL or a connection string with a password or token, even an invalid one.
// A UUID or 20 letters and digits in a URL's path count as a token, as in a webhook's.
func HasCredentials(value string) bool { return credentials.MatchString(value) }

// SensitiveValues returns the values of a project's variables that must be redacted from output. It omits simple values of
// well-known settings, and the project's name: masking a name that readers know would only reveal that a variable has it.
func SensitiveValues(project string, env map[string]string) []string {
	var out []string
	for name, value := range env {
		setting := !SensitiveName(name) && settingName.MatchString(name) && settingValue.MatchString(strings.TrimPrefix(value, "/var/lib/"))
		if Sensitive(name, value) && !setting && !strings.EqualFold(value, project) {
			out = append(out, value)
		}
		if strings.HasPrefix(name, fsm.PrivateVariable("")) { // an env file, whose secrets may be interpolated into other values
			for _, m := range assignment.FindAllStringSubmatch(value, -1) {
				if assigned := m[2] + m[3] + m[4]; SensitiveName(m[1]) || HasCredentials(assigned) {
					out = append(out, SensitiveValues(project, map[string]string{m[1]: assigned})...)
				}
			}
		}
		// Applications print the parts of a connection string. Masking a word such as "postgres" would only reveal it.
		for _, password := range passwordsIn(value) {
			if !plainValue.MatchString(password) && !simpleWord.MatchString(password) && !strings.EqualFold(password, project) {
				out = append(out, password)
			}
		}
	}
	slices.Sort(out)
	return out
}

// passwordsIn returns the passwords and tokens of the URLs and other connection strings anywhere in a value.
func passwordsIn(value string) (all []string) {
	if u, err := url.Parse(value); err == nil && u.Host != "" { // in a value that is one URL, a comma does not end the password
		if password, _ := u.User.Password(); password != "" {
			all = append(all, password)
		}
	}
	for _, m := range urlToken.FindAllStringSubmatch(value, -1) {
		all = append(all, m[1])
	}
	for _, m := range slices.Concat(urlPassword.FindAllStringSubmatch(value, -1), dsnPassword.FindAllStringSubmatch(value, -1)) {
		password := strings.Join(m[1:], "")
		all = append(all, password)
		if decoded, err := url.PathUnescape(password); err == nil && decoded != password {
			all = append(all, decoded)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// secretParameter matches what precedes a password in a connection string, or a token in a URL's query.
const secretParameter = `(?:(?:^|[?&; ])(?:password|pwd)|[?&](?:\w*token|\w*secret|(?:api_?|access_|secret_)?key))=`

// secretName matches variable names that suggest a secret. plainValue matches small numbers and common setting values,
// which are treated as harmless unless the variable's name matches secretName.
var (
	secretName = regexp.MustCompile(`(?i)pass|pwd|secret|token|key|auth|cred|private|salt|hash|dsn|pin$|code$`)
	plainValue = regexp.MustCompile(`(?i)^(?:[0-9]{1,5}|true|false|yes|no|on|off|none|null|auto|enabled|disabled|default|production|staging|` +
		`development|preview|test|testing|local|localhost|debug|trace|info|notice|warn|warning|error|json|text|utf-8|utc|http|https)$`)
	credentials = regexp.MustCompile(`(?i)://[^/@\s]+@|://[^/:\s]*:\S+@|:\S+@(?:tcp|unix)\(|` + secretParameter + `|https?://[^/\s]+/\S*(?:[a-z0-9]{20}|-[0-9a-f]{4}-[0-9a-f]{12})`)
	// urlPassword accepts a password with an unescaped slash, unless it begins like a port. A long user name is a token.
	urlPassword = regexp.MustCompile(`://[^/:",\s]*:(?:([^/?#",\s]+)|((?:[0-9]*[^0-9/?#",@\s]|[0-9]+#)[^@"\s]*))@`)
	urlToken    = regexp.MustCompile(`://([\w.~-]{20,})(?::[^/@\s]*)?@`)
	dsnPassword = regexp.MustCompile(`(?i)^[^:\s]*:(\S+)@(?:tcp|unix)\(|` + secretParameter + `(?:'([^']+)'|([^&;\s]+))`)
	simpleWord  = regexp.MustCompile(`^[a-z]{1,12}$`)
	// assignment matches the name and the value in a line of an env file. Short values are more likely settings than secrets.
	assignment = regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?(\w+)[ \t]*=[ \t]*(?:"([^"\n]{8,})"|'([^'\n]{8,})'|([^\s"']\S{7,}))`)
	// settingName matches the names of settings that identify something. settingValue matches up to four short words, such as
	// a host name, a directory or a time zone, or an IPv4 address.
	settingName = regexp.MustCompile(`(?i)(?:^|_|^PG)(?:HOST|HOSTNAME|ADDR|ADDRESS|USER|USERNAME|DB|DATABASE|NAME|SCHEMA|DRIVER|CONNECTION|ENGINE|ADAPTER|TYPE|` +
		`MODE|ENV|LEVEL|REGION|DIR|HOME|DATA|TZ|TIMEZONE|LANG|LOCALE)$`)
	settingValue = regexp.MustCompile(`^(?:/?(?:[A-Z]?[a-z]{1,12}|[A-Z]{1,4})[0-9]{0,2}(?:[-_./](?:[A-Z]?[a-z]{1,12}[0-9]{0,2}|[A-Z]{1,4}|[0-9]{1,2})){0,3}|[0-9]{1,3}(?:\.[0-9]{1,3}){3})(?::[0-9]{1,5})?$`)
)
