package source

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"

	"kontiki/errs"
)

// answerTime is how long a server may think before it begins to answer. Packing a large repository takes a while.
const answerTime = 3 * time.Minute

// httpRemote is a git server over https. The library follows redirects of the first request only, shows the credential
// to no other origin and never goes from https to http.
type httpRemote struct {
	transport *http.Transport
	session   transport.UploadPackSession
	clone     *clone
	url       gitURL
	cred      GitCredential
}

func (c *clone) connectHTTP(u gitURL, cred GitCredential) *httpRemote {
	return &httpRemote{transport: c.httpTransport(), clone: c, url: u, cred: cred}
}

// httpTransport goes through the guard and through no proxy. It asks for no compression: a pack is compressed, and what
// is counted is then what there is.
func (c *clone) httpTransport() *http.Transport {
	return &http.Transport{
		DialContext: c.guard.dial, TLSClientConfig: &tls.Config{RootCAs: c.guard.roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: connectTime, ResponseHeaderTimeout: answerTime, ForceAttemptHTTP2: true,
		DisableCompression: true, MaxIdleConns: 4,
	}
}

// What a server may say besides the objects themselves: the library holds it in memory.
const (
	longestRefs  = 64 << 20
	longestError = 64 << 10
)

// bounded cuts answers short that the library would hold in memory whole.
type bounded struct {
	http.RoundTripper
	guard *guard
}

func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := b.RoundTripper.RoundTrip(r)
	switch {
	case err != nil:
		return nil, err
	case res.StatusCode != http.StatusOK:
		res.Body = limitedBody{io.LimitReader(res.Body, longestError), res.Body}
	case r.Method == http.MethodGet:
		res.Body = limitedBody{b.guard.refs(res.Body), res.Body}
	}
	return res, nil
}

type limitedBody struct {
	io.Reader
	io.Closer
}

// refs bounds a list of refs.
func (g *guard) refs(r io.Reader) io.Reader { return &refsReader{guard: g, r: r, left: longestRefs} }

type refsReader struct {
	guard *guard
	r     io.Reader
	left  int64
}

func (r *refsReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	if r.left -= int64(n); r.left < 0 {
		return 0, r.guard.blame(errs.New(errs.TooLarge, "the repository has more than %s of branches and tags", sizeText(longestRefs)).
			WithHint("deploy from a repository with fewer"))
	}
	return n, err
}

// basicUser is the user name that goes with a credential; git servers take any with a token.
func basicUser(c GitCredential) string {
	if c.Username == "" {
		return "git"
	}
	return c.Username
}

func (r *httpRemote) refs(ctx context.Context) (*packp.AdvRefs, error) {
	port, err := strconv.Atoi(r.url.port)
	if err != nil {
		return nil, badURL(r.url.String(), "its port is not a number")
	}
	host := r.url.host
	if r.url.isIPv6() {
		host = "[" + host + "]"
	}
	endpoint := &transport.Endpoint{Protocol: "https", Host: host, Port: port, Path: r.url.path}
	var auth transport.AuthMethod
	if r.cred.Secret != "" {
		auth = &githttp.BasicAuth{Username: basicUser(r.cred), Password: r.cred.Secret}
	}
	r.session, err = githttp.NewClient(&http.Client{Transport: bounded{r.transport, r.clone.guard}}).NewUploadPackSession(endpoint, auth)
	if err != nil {
		return nil, inner(err)
	}
	adv, err := r.session.AdvertisedReferencesContext(ctx)
	return adv, inner(err)
}

func (r *httpRemote) fetch(ctx context.Context, req *packp.UploadPackRequest) (io.ReadCloser, error) {
	res, err := r.session.UploadPack(ctx, req)
	if err != nil {
		return nil, inner(err)
	}
	return res, nil
}

// Close ends the connections.
func (r *httpRemote) Close() error {
	r.transport.CloseIdleConnections()
	return nil
}

// inner takes an error out of the library's wrappers that hide it.
func inner(err error) error {
	for {
		var unexpected *plumbing.UnexpectedError
		var permanent *plumbing.PermanentError
		switch {
		case errors.As(err, &unexpected):
			err = unexpected.Err
		case errors.As(err, &permanent):
			err = permanent.Err
		default:
			return err
		}
	}
}
