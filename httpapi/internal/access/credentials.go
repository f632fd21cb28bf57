package access

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/input"
)

var credentialKinds = []fsm.CredentialKind{fsm.CredentialRegistry, fsm.CredentialGit, fsm.CredentialSSH, fsm.CredentialACME, fsm.CredentialRFC2136,
	fsm.CredentialCloudflare, fsm.CredentialRoute53, fsm.CredentialSMTP, fsm.CredentialS3}

// maxSecret limits the size of a credential's secret and known hosts. A deploy key is far smaller.
const maxSecret = 16 << 10

func (s *Handlers) ListCredentials(c *rest.Call, state *fsm.State) error {
	return rest.List(c, "credentials", state.Credentials(), func(o *fsm.Credential) (*fsm.Credential, string, bool) {
		return o, o.Name, true
	})
}

func (s *Handlers) GetCredential(c *rest.Call, state *fsm.State) error {
	o := state.Credential(c.Param("name"))
	if o == nil {
		return fsm.NotFound("credential", c.Param("name"))
	}
	return c.ReplyCached(o)
}

// PutCredential creates or replaces a credential. The response never contains the secret.
func (s *Handlers) PutCredential(c *rest.Call, in api.CredentialSet) error {
	name := c.Param("name")
	in.Server, in.Username = input.Domain(in.Server), input.Trim(in.Username)
	if in.Kind == fsm.CredentialS3 { // safe to trim: unlike a password, an S3 secret key never contains spaces
		in.Secret = input.Trim(in.Secret)
	}
	in.Server = cmp.Or(in.Server, in.Kind.FixedServer())
	if err := checkCredential(name, in); err != nil {
		return err
	}
	sealed, err := c.Seal("credential/"+name, in.Secret)
	if err != nil {
		return err
	}
	cmd := fsm.CredentialSet{Name: name, Type: in.Kind, Server: in.Server, Username: in.Username, Secret: sealed, KnownHosts: in.KnownHosts, Projects: in.Projects}
	if _, err := c.Propose(cmd, rest.Confidential{Content: c.Doc}); err != nil {
		return err
	}
	made := c.Replica.State().Credential(name)
	if made == nil {
		return rest.DeletedSince("credential", name)
	}
	return c.Reply(http.StatusOK, made)
}

// AllowCredential changes which projects may use a credential. It does not require the secret.
func (s *Handlers) AllowCredential(c *rest.Call, in api.CredentialAllow) error {
	if in.Projects == nil {
		return errs.New(errs.Invalid, "the projects field is required").WithField("projects").WithHint("list the project names, or use [] for all projects")
	}
	name := c.Param("name")
	if _, err := c.Propose(fsm.CredentialAllow{Name: name, Projects: in.Projects}, nil); err != nil {
		return err
	}
	made := c.Replica.State().Credential(name)
	if made == nil {
		return rest.DeletedSince("credential", name)
	}
	return c.Reply(http.StatusOK, made)
}

func checkCredential(name string, in api.CredentialSet) error {
	if err := rest.CheckName("name", "credential", name); err != nil {
		return err
	}
	switch {
	case !slices.Contains(credentialKinds, in.Kind):
		return errs.New(errs.Invalid, "unknown credential kind %q", errs.Clip(string(in.Kind))).WithField("kind").
			WithHint("use registry, git, ssh, acme, rfc2136, cloudflare, route53, smtp or s3")
	case !serverName(in.Server):
		return errs.New(errs.Invalid, "invalid server name %q", errs.Clip(in.Server)).WithField("server").
			WithHint("use a host or host:port, such as registry.example.org:5000, without a scheme, path or user")
	case in.Kind.FixedServer() != "" && in.Server != in.Kind.FixedServer():
		return errs.New(errs.Invalid, "the host of a %s credential must be %s", in.Kind, in.Kind.FixedServer()).WithField("server").WithHint("omit the server field to use that host")
	case in.Kind == fsm.CredentialRoute53 && in.Username == "":
		return errs.New(errs.Invalid, "the access key ID is required").WithField("username").WithHint("use the AWS access key ID as the username")
	case len(in.Username) > 256 || !fsm.Printable(in.Username):
		return errs.New(errs.Invalid, "invalid username: must be at most 256 bytes of printable text").WithField("username").WithHint("use at most 256 bytes, without control characters")
	case in.Secret == "" || len(in.Secret) > maxSecret || strings.ContainsRune(in.Secret, 0):
		return errs.New(errs.Invalid, "invalid secret (%d bytes): must be 1 to %d bytes, without NUL bytes", len(in.Secret), maxSecret).WithField("secret").WithHint("use 1 to %d bytes", maxSecret)
	case in.Kind == fsm.CredentialSSH && (in.KnownHosts == "" || len(in.KnownHosts) > maxSecret):
		return errs.New(errs.Invalid, "an ssh credential requires the server's host keys (known_hosts): expected 1 to %d bytes, got %d", maxSecret, len(in.KnownHosts)).WithField("known_hosts").
			WithHint("provide the server's host keys, as printed by ssh-keyscan; Kontiki needs them to verify the server")
	case in.Kind != fsm.CredentialSSH && in.KnownHosts != "":
		return errs.New(errs.Invalid, "known hosts can only be set for ssh credentials").WithField("known_hosts").WithHint("omit the known hosts")
	}
	return checkSigningKey(in)
}

// checkSigningKey validates the key of an ACME (external account binding) or RFC 2136 (TSIG) credential.
func checkSigningKey(in api.CredentialSet) error {
	hint := "use the HMAC key from your CA, in base64url"
	switch in.Kind {
	case fsm.CredentialACME:
	case fsm.CredentialRFC2136:
		hint = "use the TSIG secret printed by tsig-keygen, in base64"
	default:
		return nil
	}
	if in.Username == "" {
		return errs.New(errs.Invalid, "a username is required for this kind of credential").WithField("username").WithHint("use the key's ID or name as the username")
	}
	key := strings.TrimRight(strings.TrimSpace(in.Secret), "=")
	if in.Kind == fsm.CredentialACME { // CAs use either base64 alphabet
		key = strings.NewReplacer("-", "+", "_", "/").Replace(key)
	}
	if b, err := base64.RawStdEncoding.DecodeString(key); err != nil || len(b) == 0 {
		return errs.New(errs.Invalid, "the secret is not a base64-encoded key").WithField("secret").WithHint("%s", hint)
	}
	return nil
}

// serverName reports whether s is a host or host:port.
func serverName(s string) bool {
	if s == "" || len(s) > 255 {
		return false
	}
	for _, r := range s {
		plain := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		if !plain && !strings.ContainsRune(".-:[]_", r) {
			return false
		}
	}
	return s[0] != '-' && s[0] != '.' && s[0] != ':'
}

// DeleteCredential deletes a credential, unless a setting refers to it. Deleting such a credential would go unnoticed
// until a certificate request or an email failed.
func (s *Handlers) DeleteCredential(c *rest.Call) error {
	settings, name := c.Replica.State().Settings(), c.Param("name")
	for field, used := range map[string]string{"acme_credential": settings.ACMECredential, "dns_credential": settings.DNSCredential, "mail_credential": settings.MailCredential} {
		if used == name {
			return errs.New(errs.Conflict, "the setting %s still uses the credential %q, so the credential cannot be removed", field, name).WithHint("change or unset the setting first: kontiki settings set %s=", field)
		}
	}
	return c.Submit(fsm.CredentialDelete{Name: c.Param("name")})
}
