package images

import (
	"context"
	"net/http"
	"time"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	"github.com/opencontainers/go-digest"

	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// headTimeout limits unchangedDigest. The engine may reach a registry that this process cannot, through a proxy or a mirror.
const headTimeout = 5 * time.Second

// unchangedDigest returns the digest of a tag if the engine already has that image, and otherwise "". It sends a HEAD request
// itself, because the engine's lookup also downloads the manifest, which Docker Hub counts as a pull. After any failure the
// caller asks the engine, which has its own certificates and reports the error.
func (st *Store) unchangedDigest(ctx context.Context, named engine.ImageName, auth credential.Credential) digest.Digest {
	if _, err := st.findImage(ctx, named.String()); err != nil {
		return "" // the image must be pulled anyway
	}
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	if !auth.IsFor(named.Registry()) {
		auth = credential.Credential{}
	}
	host, _ := docker.DefaultHost(named.Registry()) // never fails
	authorizer := docker.NewDockerAuthorizer(docker.WithAuthClient(client), docker.WithAuthCreds(func(asking string) (string, string, error) {
		if asking != host { // after a redirect
			return "", "", nil
		}
		return auth.Username, auth.Secret, nil
	}))
	hosts := docker.ConfigureDefaultRegistries(docker.WithClient(client), docker.WithAuthorizer(authorizer), docker.WithPlainHTTP(docker.MatchLocalhost))
	_, found, err := docker.NewResolver(docker.ResolverOptions{Hosts: hosts}).Resolve(ctx, named.String())
	if err == nil {
		_, err = st.InspectImage(ctx, named.Repository()+"@"+found.Digest.String())
	}
	if err != nil {
		return ""
	}
	return found.Digest
}
