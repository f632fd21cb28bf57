package fsm

// CredentialKind is what a credential is for.
type CredentialKind string

// The kinds of credentials.
const (
	CredentialRegistry CredentialKind = "registry" // user name and password of an image registry
	CredentialGit      CredentialKind = "git"      // user name and password or token of a git server, over https
	CredentialSSH      CredentialKind = "ssh"      // a deploy key, with the host keys to expect
	// CredentialACME is an external account binding for an ACME CA. The user name is the key ID and the secret is the
	// HMAC key.
	CredentialACME CredentialKind = "acme"
	// CredentialRFC2136 is a TSIG key for dynamic DNS updates. The user name is the key name and the secret is the
	// base64-encoded key.
	CredentialRFC2136 CredentialKind = "rfc2136"
	// CredentialSMTP is the user name and password for an SMTP server.
	CredentialSMTP CredentialKind = "smtp"
	// CredentialS3 is a key for an S3-compatible store. The user name is the access key and the secret is the secret
	// key.
	CredentialS3 CredentialKind = "s3"
	// CredentialCloudflare is a Cloudflare API token for DNS-01 challenges. It has no user name.
	CredentialCloudflare CredentialKind = "cloudflare"
	// CredentialRoute53 is an AWS key for DNS-01 challenges in Route 53. The user name is the access key ID and the secret
	// is the secret access key.
	CredentialRoute53 CredentialKind = "route53"
)

// ForDNS reports whether the setting dns_credential accepts this kind.
func (k CredentialKind) ForDNS() bool {
	return k == CredentialRFC2136 || k == CredentialCloudflare || k == CredentialRoute53
}

// FixedServer returns the only server that this kind is for, or "" if the user chooses the server.
func (k CredentialKind) FixedServer() string {
	switch k {
	case CredentialCloudflare:
		return "api.cloudflare.com"
	case CredentialRoute53:
		return "route53.amazonaws.com"
	}
	return ""
}

// Credential authenticates Kontiki to an external server, such as a registry or a git server.
type Credential struct {
	Name       string         `json:"name"`
	Kind       CredentialKind `json:"kind"`
	Server     string         `json:"server"` // host or host:port; the credential is never sent to any other server
	Username   string         `json:"username,omitempty"`
	Secret     Sealed         `json:"secret"`
	KnownHosts string         `json:"known_hosts,omitempty"` // for SSH, in OpenSSH's known_hosts format
	Projects   []string       `json:"projects,omitempty"`    // names of the projects that may use it; empty means all
	CreatedAt  Time           `json:"created_at"`
	UpdatedAt  Time           `json:"updated_at"`
	Indexes
}
