package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
)

// Certificates lists hosts with their HTTPS certificates, sorted by host.
func (c *Client) Certificates(ctx context.Context, l List) (api.Page[api.Certificate], error) {
	return get[api.Page[api.Certificate]](ctx, c, "/api/certificates", l.values())
}

// Certificate returns a host's HTTPS certificate.
func (c *Client) Certificate(ctx context.Context, host string) (api.Certificate, error) {
	return get[api.Certificate](ctx, c, certificatePath(host), nil)
}

// SetCertificate uploads a certificate for a host or *.<domain>, and returns the certificate now served for it.
func (c *Client) SetCertificate(ctx context.Context, name string, in api.CertificateSet) (api.Certificate, error) {
	return send[api.Certificate](ctx, c, http.MethodPut, certificatePath(name), in)
}

// RemoveCertificate removes a certificate by its name.
func (c *Client) RemoveCertificate(ctx context.Context, name string) error {
	return c.remove(ctx, certificatePath(name))
}

func certificatePath(name string) string { return "/api/certificates/" + url.PathEscape(name) }
