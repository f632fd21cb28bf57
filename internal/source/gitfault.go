package source

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"

	"kontiki/errs"
)

func gitFailed(format string, args ...any) *errs.Error {
	return errs.New(errs.GitFailed, format, args...)
}

func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explainRemote judges an error that came from the other side, or from the way there. Only what may be over in a moment
// is Unavailable.
func (c *clone) explainRemote(err error) error {
	at, said := c.where, errs.Line(c.redact(err.Error()))
	var dns *net.DNSError
	var op *net.OpError
	var late net.Error
	var status *githttp.Err
	switch {
	case errors.Is(err, transport.ErrAuthenticationRequired), errors.Is(err, transport.ErrAuthorizationFailed):
		return gitFailed("%sthe server refuses access", at).WithField("git.url").WithHint("%s", c.accessHint())
	case errors.Is(err, transport.ErrRepositoryNotFound):
		return gitFailed("%sthe repository does not exist, or the server hides it", at).WithField("git.url").
			WithHint("%s", c.accessHint())
	case errors.Is(err, transport.ErrEmptyRemoteRepository):
		return gitFailed("%sthe repository is empty", at).WithField("git.url").WithHint("push a commit first")
	case errors.As(err, &dns) && dns.IsNotFound:
		return gitFailed("%sthere is no server %s", at, dns.Name).WithField("git.url").WithHint("%s", urlHint)
	case errors.As(err, &status) && status.StatusCode() < 500:
		return gitFailed("%s%s", at, said).WithField("git.url").WithHint("check that the address is that of a repository")
	case errors.As(err, &status), errors.As(err, &op), errors.As(err, &late) && late.Timeout(), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF),
		errors.Is(err, net.ErrClosed), errors.As(err, &dns):
		return errs.New(errs.Unavailable, "%s%s", at, said).WithHint("check that the node reaches the git server")
	}
	return gitFailed("%s%s", at, said).WithHint("check the address and the ref, and that the server speaks git's smart protocol")
}

func (c *clone) accessHint() string {
	if c.Credential.Secret == "" {
		return "check the address; a private repository needs a stored credential: give its name"
	}
	return "check the address, and that the credential may read the repository"
}
