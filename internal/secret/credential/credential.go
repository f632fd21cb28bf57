// Package credential defines a decrypted credential. It is separate from package secret so that the code that uses a
// credential does not depend on the code that stores it.
package credential

import (
	"net/url"
	"strings"
)

// Credential authenticates to a registry or a git server. The zero value means anonymous access.
type Credential struct {
	Server     string // host or host:port; the credential is sent to no other server
	Username   string
	Secret     string // password, token or private key
	KnownHosts string
}

// IsFor reports whether the credential may be sent to the registry.
func (c Credential) IsFor(registry string) bool {
	return c != Credential{} && RegistryHost(c.Server) == RegistryHost(registry)
}

// RegistryHost normalizes the name or URL of a registry to the form used in references.
func RegistryHost(name string) string {
	if u, err := url.Parse(name); err == nil && u.Host != "" {
		name = u.Host
	}
	name = strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(name), "/"), ":443") // the default port of HTTPS
	switch name {
	case "index.docker.io", "registry-1.docker.io", "hub.docker.com":
		return DockerHub
	}
	return name
}

// DockerHub is the normalized name of the default registry.
const DockerHub = "docker.io"
