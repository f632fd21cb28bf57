package api

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// SettingGroup is a group of related settings.
type SettingGroup struct {
	Name     string // identifies the group in URLs
	Title    string
	Settings []Setting
}

// Setting is one of the cluster's settings.
type Setting struct {
	Name  string // JSON name; nested fields are joined with a dot
	About string // description, shown after the name
}

// SettingGroups lists all settings. It is the single source of their descriptions for the CLI help, the dashboard and
// the manual.
var SettingGroups = []SettingGroup{
	{"addresses", "Addresses", []Setting{
		{"base_domain", "each project is served at a subdomain of this domain; after a change, the old hostnames redirect for 30 days"},
		{"api_domain", "hostname at which the ingress serves the API, webhooks and the dashboard"},
		{"public_addresses", "comma-separated public addresses of the cluster, if they differ from the nodes' addresses"},
		{"https_port", "port for redirects to HTTPS, if not 443"},
		{"network_pool", "private IPv4 /16 range for the projects' container networks; if unset, a free range is chosen when first needed"},
		{"isolate_projects", "whether new single-container projects get their own network instead of the shared Docker bridge; kontiki init turns it on"},
		{"resolver", "DNS server (host:port) that nodes use to check domains"},
	}},
	{"certificates", "Certificates", []Setting{
		{"acme_email", "contact email for Let's Encrypt; setting it enables automatic certificates"},
		{"acme_directory", "ACME directory URL of a CA other than Let's Encrypt"},
		{"acme_ca", "root certificate (PEM) to trust when connecting to a custom ACME server"},
		{"acme_credential", "name of an acme credential, for CAs that require external account binding"},
		{"dns_credential", "name of the DNS credential (cloudflare, route53 or rfc2136) used to get wildcard certificates for base_domain and wildcard domains"},
	}},
	{"deployments", "Deployments", []Setting{
		{"queue", "how a project's queued deployments are handled: latest (run only the newest) or all (run each in order)"},
		{"builds", "maximum concurrent builds per node"},
		{"max_attempts", "maximum attempts per step before the deployment fails"},
		{"retry_backoff", "delay before the first retry; doubles with each attempt"},
		{"keep", "number of successful deployments kept per project for rollbacks"},
		{"keep_logs", "how long to keep the logs of failed deployments and removed containers; 0s keeps them until the deployment is deleted"},
		{"on_demand", "whether to start an old deployment's container when its URL is requested (on) or return 404 (off)"},
		{"protect_old_deployments", "whether old deployments open only through an expiring link from kontiki open or the dashboard; recommended"},
		{"wanted_idle", "idle time after which a container that was started on demand is stopped"},
		{"build_memory", "memory limit of each build step, such as 4GiB; by default half of the node's memory, and at least 2GiB; only administrators can change it"},
		{"default_memory", "memory limit of services that set none, such as 1GiB; applies from their next deployment; only administrators can change it"},
		{"default_cpus", "CPU limit of services that set none, such as 0.5; applies from their next deployment; only administrators can change it"},
		{"reveal_variables", "whether operators can read the value of a variable, which is audited; kontiki init turns it on; only administrators can change it"},
		{"sources.local", "whether to allow deploying from git repositories on a node's local disk"},
		{"sources.private", "whether to allow git servers at loopback and private addresses"},
		{"sources.limit", "maximum size of a git clone, such as 2GiB"},
	}},
	{"limits", "Deployment timeouts", append(append([]Setting{
		{"stuck", "time without progress after which a deployment counts as stuck"},
	}, ofPhases("stuck_phases", "time without progress after which a deployment in the %s phase counts as stuck; overrides the \"stuck\" setting")...), ofPhases("deadlines", "timeout for the %s phase")...)},
	{"nodes", "Nodes", []Setting{
		{"node_away", "how long a node can be unreachable before it is marked as away. Deployments then skip the node, and its single-replica web services without volumes move to other nodes"},
		{"node_lost", "how long a node can be unreachable before its replicas are rescheduled"},
		{"full_pass", "how often the leader checks all nodes against the desired state"},
		{"deep_pass", "interval at which site files and stored uploads are checked for corruption"},
	}},
	{"alerts", "Alerts", []Setting{
		{"alerts.disk_low", "warn if free disk space is below both this percentage and alerts.disk_low_bytes"},
		{"alerts.disk_low_bytes", "see alerts.disk_low"},
		{"alerts.disk_full", "critical alert if free disk space is below both this percentage and alerts.disk_full_bytes"},
		{"alerts.disk_full_bytes", "see alerts.disk_full"},
		{"alerts.behind", "alert if a node lags by more than this many Raft log entries"},
		{"alerts.slow_write", "alert if writes to a node's Raft log take longer than this"},
		{"alerts.restarts", "alert if a container restarts this many times within alerts.restarts_within"},
		{"alerts.restarts_within", "see alerts.restarts"},
		{"alerts.long_drain", "alert if draining a node takes longer than this"},
		{"alerts.repair_attempts", "alert if an automatic repair fails this many times"},
		{"alerts.hold", "how long a problem must persist before an alert is sent; the same delay applies before the alert is resolved"},
	}},
	{"mail", "Mail", []Setting{
		{"mail_server", "SMTP server (host:port); port 465 uses implicit TLS, other ports use STARTTLS"},
		{"mail_from", "sender address for email notifications"},
		{"mail_credential", "name of the stored SMTP credential for the mail server"},
	}},
	{"backups", "Backups", []Setting{
		{"backup_every", "interval between scheduled backups, such as 24h"},
		{"backup_at", "start time of scheduled backups, as hh:mm in UTC"},
		{"backup_keep", "number of backups to keep; defaults to 7"},
		{"backup_to", "destination: a directory on the nodes, such as a network mount, or s3://<bucket>/<prefix>"},
		{"backup_recipients", "comma-separated public keys (age format) used to encrypt backups; create one with kontiki backup key"},
		{"backup_volumes", "whether backups include volume data; if true, containers are paused briefly"},
		{"backup_images", "whether backups include the images from registries, so that a restore needs no registry"},
		{"snapshots_to", "also store volume snapshots at s3://<bucket>/<prefix>"},
		{"backup_credential", "name of the stored S3 credential for backup_to and snapshots_to"},
		{"backup_endpoint", "URL of the S3 service; defaults to https://<host>, using the host of backup_credential"},
	}},
}

// ofPhases returns one setting for each phase that takes time.
func ofPhases(group, about string) []Setting {
	var out []Setting
	for _, p := range fsm.Phases {
		if p.Progress() > 0 && p != fsm.PhaseActive {
			out = append(out, Setting{group + "." + string(p), fmt.Sprintf(about, strings.ReplaceAll(string(p), "_", " "))})
		}
	}
	return out
}

// AllSettings returns the settings of all groups.
func AllSettings() []Setting {
	var out []Setting
	for _, g := range SettingGroups {
		out = append(out, g.Settings...)
	}
	return out
}

// SettingNamed returns the setting with the given name, and whether it exists.
func SettingNamed(name string) (x Setting, ok bool) {
	all := AllSettings()
	i := slices.IndexFunc(all, func(x Setting) bool { return x.Name == name })
	if i < 0 {
		return Setting{Name: name}, false
	}
	return all[i], true
}

// SettingTexts returns the values of the settings by name, formatted as a user would type them. Settings without a value are
// omitted.
func SettingTexts(s fsm.Settings) (map[string]string, error) { return s.Texts() }

// Default returns the setting's value in a new cluster, or "" if it has none.
func (x Setting) Default() string {
	s := fsm.DefaultSettings()
	s.Alerts = fsm.DefaultAlertRules()
	texts, err := SettingTexts(s)
	if err != nil {
		return "" // cannot happen: settings always encode
	}
	return texts[x.Name]
}

// Kind is the type of a setting's value.
type Kind string

// The values of Kind.
const (
	KindText     Kind = "text"
	KindNumber   Kind = "number"
	KindSwitch   Kind = "switch"   // true or false
	KindDuration Kind = "duration" // such as 30s
	KindList     Kind = "list"     // comma-separated
)

// Kind returns the type of the setting's value.
func (x Setting) Kind() Kind {
	t := reflect.TypeFor[fsm.Settings]()
	for name := range strings.SplitSeq(x.Name, ".") {
		if t.Kind() == reflect.Map {
			t = t.Elem()
			continue
		}
		for _, f := range reflect.VisibleFields(t) {
			if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag == name {
				t = f.Type
				break
			}
		}
	}
	switch {
	case t == reflect.TypeFor[fsm.Millis]():
		return KindDuration
	case t.Kind() == reflect.Bool:
		return KindSwitch
	case t.Kind() == reflect.Int, t.Kind() == reflect.Int64, t.Kind() == reflect.Float64:
		return KindNumber
	case t.Kind() == reflect.Slice:
		return KindList
	}
	return KindText
}

// Choices returns the allowed values of a text setting, or nil if it accepts any text.
func (x Setting) Choices() []string {
	return map[string][]string{"queue": {"latest", "all"}, "on_demand": {"on", "off"}}[x.Name]
}

// OfPhase reports whether this is an optional per-phase setting.
func (x Setting) OfPhase() bool {
	return strings.HasPrefix(x.Name, "deadlines.") || strings.HasPrefix(x.Name, "stuck_phases.")
}

// SettingsChange parses text as the setting's value and adds the value to changes, which is a request body for PATCH
// /api/cluster/settings. Empty text unsets the setting.
func (x Setting) SettingsChange(changes map[string]any, text string) error {
	value, err := x.value(text)
	if err != nil {
		return err
	}
	group, key, grouped := strings.Cut(x.Name, ".")
	if !grouped {
		changes[x.Name] = value
		return nil
	}
	if changes[group] == nil {
		changes[group] = map[string]any{}
	}
	changes[group].(map[string]any)[key] = value
	return nil
}

// Unset reports whether the setting may be unset.
func (x Setting) Unset() bool {
	return x.Default() == "" || x.OfPhase() || strings.HasPrefix(x.Name, "alerts.")
}

// value converts text to the setting's JSON value.
func (x Setting) value(text string) (any, error) {
	kind, trimmed := x.Kind(), input.Trim(text)
	switch {
	case trimmed == "" && x.OfPhase():
		return nil, nil
	case trimmed == "" && x.Unset():
		return map[Kind]any{KindText: "", KindNumber: 0, KindDuration: "0s", KindSwitch: false}[kind], nil
	case x.Name == "acme_ca": // PEM keeps its final newline
		return text, nil
	}
	value, err := x.parse(trimmed)
	if err != nil {
		e := errs.From(err)
		return nil, errs.New(errs.Invalid, "%s: %s", x.Name, e.Message).WithField(x.Name).WithHint("%s", e.Hint)
	}
	return value, nil
}

func (x Setting) parse(text string) (any, error) {
	switch kind := x.Kind(); {
	case kind == KindDuration:
		d, err := input.Duration(text)
		return d.String(), err
	case kind == KindSwitch:
		return input.Bool(text)
	case kind == KindList:
		return input.List(text), nil
	case x.Name == "default_cpus":
		if n, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(n) && !math.IsInf(n, 0) {
			return n, nil
		}
		return nil, errs.New(errs.Invalid, "%q is not a number", errs.Clip(text)).WithHint("use a number such as 0.5")
	case x.Name == "sources.limit", strings.HasSuffix(x.Name, "_memory"), strings.HasSuffix(x.Name, "_bytes"):
		return input.Size(text)
	case x.Name == "alerts.disk_low", x.Name == "alerts.disk_full":
		return input.Int(strings.TrimSuffix(text, "%"))
	case kind == KindNumber:
		return input.Int(text)
	}
	return x.normalize(text), nil
}

// normalize converts the value of a text setting to the form that the cluster stores.
func (x Setting) normalize(text string) string {
	switch x.Name {
	case "base_domain", "api_domain":
		return input.Domain(text)
	case "queue", "mail_server", "resolver":
		return input.Keyword(text)
	case "on_demand":
		if on, err := input.Bool(text); err == nil {
			return map[bool]string{true: "on", false: "off"}[on]
		}
	case "backup_endpoint":
		if !strings.Contains(text, "://") {
			return "https://" + text
		}
	case "backup_at":
		if at, err := time.Parse("15:04", text); err == nil {
			return at.Format("15:04")
		}
	}
	return text
}

// SettingsChange is the body of a settings update. Omitted fields are unchanged, and a null duration is unset.
type SettingsChange struct {
	fsm.Settings
	Deadlines   map[fsm.Phase]*fsm.Millis `json:"deadlines"`
	StuckPhases map[fsm.Phase]*fsm.Millis `json:"stuck_phases"`
}
