package fsm

import (
	"net"
	"strconv"
	"strings"
	"unicode/utf8"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// CredentialSet creates or replaces a credential.
type CredentialSet struct {
	Name       string         `cbor:"name"`
	Type       CredentialKind `cbor:"type"`
	Server     string         `cbor:"server"`
	Username   string         `cbor:"username,omitempty"`
	Secret     Sealed         `cbor:"secret"`
	KnownHosts string         `cbor:"known_hosts,omitempty"`
	Projects   []string       `cbor:"projects,omitempty" level:"7"` // projects that may use the credential; empty keeps the current list, or allows all projects if the credential is new
}

// Kind implements Body.
func (CredentialSet) Kind() Kind { return "credential.set" }

// CredentialDelete removes a credential. It is rejected while a webhook uses the credential.
type CredentialDelete struct {
	Name string `cbor:"name"`
}

// Kind implements Body.
func (CredentialDelete) Kind() Kind { return "credential.delete" }

// ofSources reports whether deployments refer to this kind of credential. The other kinds are used by cluster settings.
func (k CredentialKind) ofSources() bool {
	return k == CredentialRegistry || k == CredentialGit || k == CredentialSSH
}

// Limits on credentials. maxKnownHosts is in bytes.
const (
	maxCredentialProjects = 100
	maxCredentials        = 1000
	maxKnownHosts         = 64 << 10
)

func init() {
	register(true, applyCredentialSet, func(b CredentialSet) string { return b.Name })
	register(true, applyCredentialDelete, func(b CredentialDelete) string { return b.Name })
}

// Needs implements Demanding.
func (b CredentialSet) Needs() Level {
	switch b.Type {
	case CredentialACME, CredentialRFC2136:
		return Level5
	case CredentialSMTP:
		return Level6
	case CredentialS3:
		return Level7
	case CredentialCloudflare, CredentialRoute53:
		return Level8
	}
	return 0
}

func (b CredentialSet) check(level Level) error {
	if err := CheckName("credential", b.Name); err != nil {
		return errs.From(err).WithField("name")
	}
	switch {
	case b.Needs() != 0 && level >= b.Needs():
	case b.Type != CredentialRegistry && b.Type != CredentialGit && b.Type != CredentialSSH:
		return invalid("kind", "unknown credential kind %q", clip(string(b.Type))).WithHint("use registry, git or ssh")
	}
	switch {
	case !validServer(b.Server):
		return invalid("server", "invalid server address %q", clip(b.Server)).WithHint("use a host such as git.example.org, or host:port, without a scheme or path")
	case len(b.Username) > 255 || !Printable(b.Username):
		return invalid("username", "invalid username").WithHint("use at most 255 bytes and no control characters")
	case len(b.KnownHosts) > maxKnownHosts || !utf8.ValidString(b.KnownHosts):
		return invalid("known_hosts", "the host keys are too long or not valid text").WithHint("use lines from an OpenSSH known_hosts file, at most %d bytes", maxKnownHosts)
	case b.KnownHosts != "" && b.Type != CredentialSSH:
		return invalid("known_hosts", "host keys apply only to ssh credentials").WithHint("omit them")
	}
	if err := checkCredentialProjects(b.Type, b.Projects); err != nil {
		return err
	}
	return b.Secret.check("secret", "the credential "+b.Name)
}

func checkCredentialProjects(kind CredentialKind, projects []string) error {
	switch {
	case len(projects) == 0:
	case !kind.ofSources():
		return invalid("projects", "%s credentials apply to the whole cluster and cannot be limited to projects", kind).WithHint("omit the list of projects")
	case len(projects) > maxCredentialProjects:
		return invalid("projects", "too many projects: %d", len(projects)).WithHint("list at most %d projects, or omit the list to allow all projects", maxCredentialProjects)
	}
	for _, p := range projects {
		if err := CheckName("project", p); err != nil {
			return errs.From(err).WithField("projects")
		}
	}
	return nil
}

// validServer reports whether s is a host name or IP address with an optional port.
func validServer(s string) bool {
	host := s
	if h, port, err := net.SplitHostPort(s); err == nil {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 || port != strconv.FormatUint(n, 10) {
			return false
		}
		host = h
	}
	if net.ParseIP(host) != nil {
		return true
	}
	if host == "" || len(host) > 253 {
		return false
	}
	for label := range strings.SplitSeq(host, ".") {
		if !nameForm.MatchString(label) {
			return false
		}
	}
	return true
}

func applyCredentialSet(t *tx, _ Command, b CredentialSet) (any, error) {
	if err := b.check(t.level()); err != nil {
		return nil, err
	}
	c := &Credential{Name: b.Name, Kind: b.Type, Server: b.Server, Username: b.Username, Secret: b.Secret,
		KnownHosts: b.KnownHosts, Projects: b.Projects, CreatedAt: t.now, UpdatedAt: t.now}
	if old := t.state().Credential(b.Name); old != nil {
		c.CreatedAt, c.Indexes = old.CreatedAt, old.Indexes
		if len(c.Projects) == 0 && c.Kind.ofSources() {
			c.Projects = old.Projects // replacing the secret must not widen access
		}
	} else if count(t.state().Credentials()) >= maxCredentials {
		return nil, errs.New(errs.Conflict, "the limit of %d credentials is reached", maxCredentials).WithHint("remove unused credentials")
	}
	settings := t.state().Settings().BackupSettings
	service := t.state().backupService(settings)
	put(t, tableCredentials, c, &c.Indexes)
	if t.has(feature.WildcardDomains) && b.Name == t.state().Settings().DNSCredential {
		t.retryWildcards()
	}
	if t.state().backupService(settings) != service {
		next := *t.state().Cluster()
		next.reschedule(settings, settings, true, t.now)
		put(t, tableCluster, &next, &next.Indexes)
	}
	return nil, nil
}

func applyCredentialDelete(t *tx, _ Command, b CredentialDelete) (any, error) {
	c := t.state().Credential(b.Name)
	if c == nil {
		return nil, notFound("credential", b.Name)
	}
	for p := range t.state().Projects("") {
		if p.Hook != nil && (p.Hook.Git.Credential == b.Name || p.Hook.StatusCredential == b.Name) {
			return nil, errs.New(errs.Conflict, "the webhook of project %q uses the credential %q", p.Name, b.Name).
				WithHint("change the webhook's credential or remove the webhook first")
		}
		if p.PreviewsEnabled() && p.Previews.RegistryCredential == b.Name {
			return nil, errs.New(errs.Conflict, "the previews of project %q use the credential %q", p.Name, b.Name).
				WithHint("change their credential first: kontiki pr enable %s --registry-credential NAME", p.Name)
		}
	}
	if s := t.state().Settings(); s.BackupCredential == b.Name {
		return nil, errs.New(errs.Conflict, "backups to %s use the credential %q, so it cannot be removed", s.BackupTo, b.Name).
			WithHint("switch to another credential (kontiki settings set backup_credential=…), or update this credential's key (kontiki credential set %s)", b.Name)
	}
	drop(t, tableCredentials, c.Name, c)
	return nil, nil
}
