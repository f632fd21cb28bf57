package compose

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"kontiki/fsm"
)

// coolify holds the settings of a Coolify template that are parsed from its raw text, because they are not part of the
// Compose model.
type coolify struct {
	port     int               // from the "# port:" comment
	defaults map[string]string // by variable name; a default in one reference applies to all references
	paths    map[string]string // URL paths by identifier; SERVICE_URL_API=/api maps API to /api
	services []string          // the names of the services
	urls     []string          // identifiers of the URLs that are referenced
}

// Extension keys to which Coolify's own keys are renamed, so that they pass schema validation.
const (
	contentKey   = "x-kontiki-content"
	directoryKey = "x-kontiki-directory"
	modeKey      = "x-kontiki-mode"
	excludedKey  = "x-kontiki-excluded"
)

var (
	urlName = regexp.MustCompile(`^SERVICE_(URL|FQDN)_([A-Za-z0-9_-]+?)(?:_(\d{1,5}))?$`)

	templateMark    = regexp.MustCompile(`(?m)(\$\{?|- *|^ +)SERVICE_(URL|FQDN|PASSWORD|USER|LOWERCASEUSER|BASE64|REALBASE64|HEX)_|^ +exclude_from_hc:|^# slogan:`)
	templatePort    = regexp.MustCompile(`(?m)^# *port: *(\d{1,5})\b`)
	templateDefault = regexp.MustCompile(`\$\{(\w+):?-([^${}\n]*)\}`)
	templatePath    = regexp.MustCompile(`\b(SERVICE_(?:URL|FQDN)_[\w-]+)(?:=|: *)["']?(/[\w./-]*)`)
)

// detectTemplate enables Coolify's Compose dialect if the file contains Coolify's variables or template header.
func (l *loader) detectTemplate(content []byte) {
	if l.template != nil || !templateMark.Match(content) {
		return
	}
	text := string(content)
	t := &coolify{defaults: map[string]string{}, paths: map[string]string{}}
	if m := templatePort.FindStringSubmatch(text); m != nil {
		t.port, _ = strconv.Atoi(m[1]) // the pattern matches only digits
	}
	for _, m := range slices.Backward(templateDefault.FindAllStringSubmatch(text, -1)) {
		t.defaults[m[1]] = m[2]
	}
	for _, m := range templatePath.FindAllStringSubmatch(text, -1) {
		if name := urlName.FindStringSubmatch(m[1]); name != nil {
			t.paths[name[2]] = strings.TrimRight(m[2], "/")
		}
	}
	l.template = t
}

// addServices records the names of a file's services, which its values may refer to. t may be nil.
func (t *coolify) addServices(root *yaml.Node) {
	for i := 0; t != nil && i+1 < len(root.Content); i += 2 {
		for j, services := 0, root.Content[i+1].Content; root.Content[i].Value == "services" && j < len(services) && len(t.services) < maxEntries; j += 2 {
			t.services = append(t.services, services[j].Value)
		}
	}
}

// declaresURL reports whether an environment entry asks for a generated URL instead of setting a value. The value of
// such an entry is empty or a path. t may be nil.
func (t *coolify) declaresURL(name, value string) bool {
	return t != nil && urlName.MatchString(name) && (value == "" || value[0] == '/')
}

// fromTemplate renames the keys that Coolify adds to a service, so that the schema accepts them.
func (l *loader) fromTemplate(service any) {
	rename := func(parent any, from, to string) {
		if m, ok := parent.(map[string]any); ok {
			if value, ok := m[from]; ok {
				delete(m, from)
				m[to] = value
			}
		}
	}
	rename(service, "exclude_from_hc", excludedKey)
	for _, mount := range items(service, "volumes") {
		rename(mount, "content", contentKey)
		rename(mount, "mode", modeKey)
		rename(mount, "is_directory", directoryKey)
		rename(mount, "isDirectory", directoryKey)
	}
}

// declareVolumes declares the named volumes that a template's services use.
func (l *loader) declareVolumes(model map[string]any) {
	if l.template == nil {
		return
	}
	volumes := map[string]any{}
	for _, service := range child(model, "services") {
		for _, item := range items(service, "volumes") {
			mount := item.(map[string]any)
			if name, ok := mount["source"].(string); ok && mount["type"] == "volume" {
				volumes[name] = nil
			}
		}
	}
	maps.Copy(volumes, child(model, "volumes"))
	model["volumes"] = volumes
}

// templateValue returns the value that Coolify would give a variable that is not set.
func (l *loader) templateValue(name string) (string, bool) {
	if l.template == nil {
		return "", false
	}
	if value, ok := l.app.Generated[name]; ok {
		return value, true
	}
	if kind, size := fsm.GeneratedVariable(name); kind != "" && len(l.app.Generated) <= maxGenerated {
		size, _ := strconv.Atoi(cmp.Or(size, "32")) // the pattern matches only digits
		l.app.Generated[name] = l.generate(kind, size)
		return l.app.Generated[name], true
	}
	if m := urlName.FindStringSubmatch(name); m != nil {
		if !slices.Contains(l.template.urls, m[2]) && len(l.template.urls) < maxEntries {
			l.template.urls = append(l.template.urls, m[2])
		}
		scheme, host, _ := strings.Cut(l.URL, "://")
		host = cmp.Or(l.templateHost(m[2]), host)
		if m[1] == "FQDN" {
			return host, true
		}
		return scheme + "://" + host + l.template.paths[m[2]], true
	}
	if service, ok := strings.CutPrefix(name, "SERVICE_NAME_"); ok {
		if i := slices.IndexFunc(l.template.services, func(s string) bool {
			return strings.EqualFold(strings.NewReplacer("-", "_", ".", "_").Replace(s), service)
		}); i >= 0 {
			return l.template.services[i], true
		}
		return strings.ToLower(strings.ReplaceAll(service, "_", "-")), true
	}
	value, ok := l.template.defaults[name]
	return value, ok
}

// templateHost returns the host that the user chose for a URL identifier, or "".
func (l *loader) templateHost(id string) string {
	if host, ok := l.variables("SERVICE_FQDN_" + id); ok {
		return host
	}
	address, _ := l.variables("SERVICE_URL_" + id)
	if u, err := url.Parse(address); err == nil {
		return u.Hostname()
	}
	return ""
}

// generate returns a random value of one of Coolify's kinds. Despite its name, BASE64 is alphanumeric.
func (l *loader) generate(kind string, size int) string {
	const lower, upper, digits = "abcdefghijklmnopqrstuvwxyz", "ABCDEFGHIJKLMNOPQRSTUVWXYZ", "0123456789"
	switch kind {
	case "USER", "LOWERCASEUSER": // valid as an unquoted SQL identifier
		return randomText(1, lower) + randomText(15, lower+digits)
	case "HEX":
		return hex.EncodeToString(randomBytes(size / 2))
	case "REALBASE64":
		return base64.StdEncoding.EncodeToString(randomBytes(size))
	case "SUPABASEANON":
		return l.supabaseToken("anon")
	case "SUPABASESERVICE":
		return l.supabaseToken("service_role")
	}
	// Include each character class, because some applications reject passwords that lack one.
	text := randomText(1, upper) + randomText(1, lower) + randomText(1, digits)
	if kind == "PASSWORDWITHSYMBOLS" {
		text += randomText(1, "-_.~")
	}
	return text + randomText(size-len(text), lower+upper+digits)
}

// supabaseToken returns a JWT for a role, signed with SERVICE_PASSWORD_JWT.
func (l *loader) supabaseToken(role string) string {
	const keyName, year2100 = "SERVICE_PASSWORD_JWT", 4102444800
	key, ok := l.variables(keyName)
	if !ok {
		key, _ = l.templateValue(keyName)
	}
	encode := base64.RawURLEncoding.EncodeToString
	token := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode(fmt.Appendf(nil, `{"iss":"supabase","role":%q,"exp":%d}`, role, int64(year2100)))
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(token))
	return token + "." + encode(mac.Sum(nil))
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

func randomText(n int, alphabet string) string {
	var text []byte
	for len(text) < n {
		if b := int(randomBytes(1)[0]); b < 256-256%len(alphabet) { // discard the other bytes to avoid modulo bias
			text = append(text, alphabet[b%len(alphabet)])
		}
	}
	return string(text)
}
