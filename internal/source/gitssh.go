package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/go-git/go-git/v5/plumbing/format/pktline"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"kontiki/errs"
	"kontiki/internal/base/disk"
)

// sshRemote is a git server over ssh. One session serves one fetch.
type sshRemote struct {
	client *ssh.Client
	url    gitURL
	guard  *guard
	stop   func() bool // unregisters the callback that closes the connection when the context is done

	session *sshSession
}

type sshSession struct {
	*ssh.Session
	in     io.WriteCloser
	out    io.Reader
	stderr *lockedHead
}

// connectSSH requires both a deploy key and known hosts, because there is no user to confirm an unknown host key.
func (c *clone) connectSSH(u gitURL, cred GitCredential) (*sshRemote, error) {
	if cred.Secret == "" {
		return nil, gitFailed("%s: an SSH URL requires a deploy key", u).WithField("git.credential").
			WithHint("store a deploy key for %s and specify that credential", u.host)
	}
	key, err := ssh.ParsePrivateKey([]byte(strings.TrimSpace(cred.Secret) + "\n"))
	if _, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		return nil, gitFailed("the deploy key for %s is protected by a passphrase", u.host).WithField("git.credential").
			WithHint("create a deploy key without a passphrase, and store it with: kontiki credential set")
	}
	if err != nil {
		return nil, gitFailed("the deploy key for %s cannot be read", u.host).WithField("git.credential").
			WithHint("store a private key in PEM format, as written by ssh-keygen")
	}
	check, algorithms, err := c.knownHosts(u, cred)
	if err != nil {
		return nil, err
	}
	user := u.user
	if user == "" {
		user = basicUser(cred)
	}
	return c.dialSSH(u, &ssh.ClientConfig{User: user, Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: check,
		HostKeyAlgorithms: algorithms, ClientVersion: "SSH-2.0-kontiki", Timeout: connectTimeout})
}

func (c *clone) dialSSH(u gitURL, cfg *ssh.ClientConfig) (*sshRemote, error) {
	address := net.JoinHostPort(u.host, u.port)
	conn, err := c.guard.dial(c.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(c.ctx, func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(2 * connectTimeout)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	sc, channels, requests, err := ssh.NewClientConn(conn, address, cfg)
	if err != nil {
		stop()
		_ = conn.Close()
		return nil, c.sshError(u, err)
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return nil, errors.Join(err, sc.Close())
	}
	return &sshRemote{client: ssh.NewClient(sc, channels, requests), url: u, guard: c.guard, stop: stop}, nil
}

// sshError explains why the ssh handshake failed.
func (c *clone) sshError(u gitURL, err error) error {
	var key *knownhosts.KeyError
	var revoked *knownhosts.RevokedError
	switch {
	case errors.As(err, &key), errors.As(err, &revoked):
		return gitFailed("%s has a host key that is not in the credential's known hosts", u.host).WithField("git.credential").
			WithHint("if the host key was changed on purpose, get the new key with ssh-keyscan %s and add it to the credential", u.host)
	case strings.Contains(err.Error(), "unable to authenticate"):
		return gitFailed("%s does not accept the deploy key", u.host).WithField("git.credential").
			WithHint("add the public key to the repository's deploy keys")
	case strings.Contains(err.Error(), "no common algorithm"):
		return gitFailed("%s: %s", u.host, errs.Line(err.Error())).WithField("git.credential").
			WithHint("the server's key type may be missing from known_hosts; list its keys with: ssh-keyscan %s", u.host)
	}
	return err
}

// knownHosts returns the host key callback and the key types to request, which are those of the known keys.
func (c *clone) knownHosts(u gitURL, cred GitCredential) (ssh.HostKeyCallback, []string, error) {
	hint := fmt.Sprintf("run ssh-keyscan %s, verify the host keys, and add them to the credential", u.host)
	unknown := func(why string) error {
		return gitFailed("%s: %s", u, why).WithField("git.credential").WithHint("%s", hint)
	}
	if strings.TrimSpace(cred.KnownHosts) == "" {
		return nil, nil, unknown("the credential contains no SSH host keys (known_hosts)")
	}
	file := filepath.Join(c.dir, "known_hosts")
	if err := os.WriteFile(file, []byte(cred.KnownHosts+"\n"), 0o600); err != nil {
		return nil, nil, disk.Error(err, "write the known_hosts file")
	}
	check, err := knownhosts.New(file)
	if err != nil {
		return nil, nil, unknown("the credential's known hosts cannot be read: " + strings.ReplaceAll(err.Error(), file, "line"))
	}
	algorithms := knownTypes(check, net.JoinHostPort(u.host, u.port))
	if len(algorithms) == 0 {
		return nil, nil, unknown("the server is not among the credential's known hosts")
	}
	return check, algorithms, nil
}

// knownTypes finds a host's known key types by checking an invalid key and reading the error.
func knownTypes(check ssh.HostKeyCallback, address string) []string {
	var wrong *knownhosts.KeyError
	if err := check(address, &net.TCPAddr{}, noKey{}); !errors.As(err, &wrong) {
		return nil
	}
	var types []string
	for _, known := range wrong.Want {
		if t := known.Key.Type(); t == ssh.KeyAlgoRSA {
			types = append(types, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		} else {
			types = append(types, t)
		}
	}
	return types
}

type noKey struct{}

func (noKey) Type() string                        { return "none" }
func (noKey) Marshal() []byte                     { return []byte("none") }
func (noKey) Verify([]byte, *ssh.Signature) error { return errors.New("no key") }

// run starts a git command for the repository on the server.
func (r *sshRemote) run(command, path, argument string) (*sshSession, error) {
	s, err := r.client.NewSession()
	if err != nil {
		return nil, err
	}
	session := &sshSession{Session: s, stderr: new(lockedHead)}
	s.Stderr = session.stderr
	session.in, err = s.StdinPipe()
	if err == nil {
		session.out, err = s.StdoutPipe()
	}
	if err == nil {
		err = s.Start(strings.TrimSpace(command + " " + shellQuote(path) + " " + argument))
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return session, nil
}

// shellQuote quotes s as git does, which is what servers expect.
func shellQuote(s string) string {
	return "'" + strings.NewReplacer("'", `'\''`, "!", `'\!'`).Replace(s) + "'"
}

func (r *sshRemote) refs(context.Context) (*packp.AdvRefs, error) {
	if r.session != nil {
		_ = r.session.Close()
	}
	var err error
	if r.session, err = r.run("git-upload-pack", r.url.path, ""); err != nil {
		return nil, err
	}
	adv := packp.NewAdvRefs()
	err = adv.Decode(r.guard.refs(r.session.out))
	switch {
	case errors.Is(err, packp.ErrEmptyAdvRefs), err == nil && adv.IsEmpty():
		return nil, transport.ErrEmptyRemoteRepository
	case errors.Is(err, packp.ErrEmptyInput):
		return nil, r.session.refused()
	case err != nil:
		return nil, err
	}
	return adv, nil
}

// refused returns an error with the message that the server printed instead of responding.
func (s *sshSession) refused() error {
	_ = s.Wait()
	said := cmp.Or(errs.Line(s.stderr.String()), "the server closed the connection without a message")
	return fmt.Errorf("%w: %s", transport.ErrRepositoryNotFound, said)
}

func (r *sshRemote) fetch(_ context.Context, req *packp.UploadPackRequest) (io.ReadCloser, error) {
	s := r.session
	if err := req.UploadRequest.Encode(s.in); err != nil {
		return nil, err
	}
	if err := pktline.NewEncoder(s.in).EncodeString("done\n"); err != nil {
		return nil, err
	}
	if err := s.in.Close(); err != nil {
		return nil, err
	}
	res := packp.NewUploadPackResponse(req)
	if err := res.Decode(io.NopCloser(s.out)); err != nil {
		return nil, fmt.Errorf("%w (%s)", err, errs.Line(s.stderr.String()))
	}
	return res, nil
}

// Close closes the connection.
func (r *sshRemote) Close() error {
	r.stop()
	return r.client.Close()
}

// lockedHead keeps the beginning of the server's stderr. It is safe for concurrent use.
type lockedHead struct {
	mu   sync.Mutex
	text []byte
}

func (h *lockedHead) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.text = append(h.text, p[:min(len(p), maxLineLength-len(h.text))]...)
	return len(p), nil
}

func (h *lockedHead) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return string(h.text)
}
