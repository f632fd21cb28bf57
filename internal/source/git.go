package source

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// clonePrefix is the name prefix of the temporary clone directories.
const clonePrefix = "clone-"

// GitCredential authenticates to one git server. The zero value sends no credential.
type GitCredential struct {
	Server     string // host, or host:port for a non-default port; never sent to any other server
	Username   string
	Secret     string // a password or token for https, a PEM private key for ssh
	KnownHosts string // SSH host keys in OpenSSH known_hosts format
}

// CloneRequest identifies the commit to clone. Clone validates it with CheckGit.
type CloneRequest struct {
	URL, Ref   string // Ref is a branch, tag or commit; "" for the remote's HEAD
	Submodules bool
	LFS        bool // if false, LFS pointer files are not replaced
	Credential GitCredential
	Scope      *CredentialScope // nil if the commit may use Credential for any repository on its server
	Rules      GitRules
	Limits     Limits            // size limits for the tree; zero for DefaultLimits
	Dir        string            // parent of the temporary directories
	Progress   func(line string) // receives progress lines; may be nil
	// Output returns the output directory that the given project file configures. That directory is packed even if
	// .kontikiignore excludes it. Output may be nil.
	Output func(project []byte) string

	network network
}

// GitTree is the tree of a commit as an archive. Close frees its disk space.
type GitTree struct {
	*os.File
	Format Format
	Commit string // SHA, 40 hex digits
	Files  int
	Bytes  int64 // total unpacked size of all files
	// IgnoredProject is the content of the project file, if the ignore file excludes that.
	IgnoredProject []byte
	dir            string
}

// Close closes the archive and removes it.
func (t *GitTree) Close() error { return errors.Join(t.File.Close(), os.RemoveAll(t.dir)) }

// CleanClones removes the clones that a killed process left in dir. No clone may be running there.
func CleanClones(dir string) error {
	left, err := filepath.Glob(filepath.Join(dir, clonePrefix+"*"))
	for _, d := range left {
		err = errors.Join(err, os.RemoveAll(d))
	}
	if err != nil {
		return fmt.Errorf("failed to remove interrupted clones: %w", err)
	}
	return nil
}

// Clone fetches one commit and packs its tree as an archive that Walk can read: regular files in a fixed order, without
// owners or .git. Symbolic links within the tree become copies of their targets, dangling links are skipped, and links
// that leave the tree are rejected. Files matched by .kontikiignore are excluded.
//
// Clone runs no external program. It returns CheckGit's errors, GitFailed (repository, ref or commit not found, or
// access denied), TooLarge, Policy (address not allowed), Unavailable (server unreachable), DiskFull or the context's
// error. On error it leaves nothing in Dir.
func Clone(ctx context.Context, r CloneRequest) (*GitTree, error) {
	if err := CheckGit(r.URL, r.Ref, r.Rules); err != nil {
		return nil, err
	}
	if err := fault.Point("source.clone.before"); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return nil, disk.Error(err, "create the clone directory")
	}
	dir, err := os.MkdirTemp(r.Dir, clonePrefix)
	if err != nil {
		return nil, disk.Error(err, "create a directory for the clone")
	}
	c := newClone(ctx, r, dir)
	tree, err := c.run()
	for _, s := range c.open {
		err = errors.Join(err, s.Close())
	}
	if err == nil {
		err = fault.Point("source.clone.after")
	}
	if err != nil {
		if tree != nil {
			_ = tree.File.Close()
		}
		err = c.explain(err)
		if rerr := os.RemoveAll(dir); rerr != nil {
			return nil, errors.Join(err, fmt.Errorf("failed to remove the clone: %w", rerr))
		}
		return nil, err
	}
	return tree, nil
}

// clone is the state of one Clone call, including submodules.
type clone struct {
	CloneRequest
	ctx    context.Context
	dir    string
	guard  *guard
	hidden *strings.Replacer // redacts secrets
	open   []io.Closer       // resources to close after packing
	made   int               // directories created so far
	where  string            // which submodule failed, for messages; "" for the repository itself
	// number of tree entries and submodules seen so far
	entries, modules int
	scope            scopeState
}

func newClone(ctx context.Context, r CloneRequest, dir string) *clone {
	if r.Limits == (Limits{}) {
		r.Limits = DefaultLimits
	}
	return &clone{CloneRequest: r, ctx: ctx, dir: dir, guard: newGuard(r.network, r.Rules), hidden: newRedactor(r.Credential)}
}

// newRedactor returns a replacer that redacts a credential in every encoding that a server might echo.
func newRedactor(c GitCredential) *strings.Replacer {
	var pairs []string
	basic := base64.StdEncoding.EncodeToString([]byte(basicUser(c) + ":" + c.Secret))
	for _, s := range []string{c.Secret, url.QueryEscape(c.Secret), url.PathEscape(c.Secret), basic} {
		if c.Secret != "" {
			pairs = append(pairs, s, "***")
		}
	}
	return strings.NewReplacer(pairs...)
}

func (c *clone) redact(text string) string { return redactURLs(c.hidden.Replace(text)) }

func (c *clone) progressf(format string, args ...any) {
	if c.Progress != nil {
		c.Progress(c.redact(fmt.Sprintf(format, args...)))
	}
}

func (c *clone) run() (*GitTree, error) {
	u, err := parseGitURL(c.URL)
	if err != nil {
		return nil, err
	}
	if err := c.checkCredential(u); err != nil {
		return nil, err
	}
	c.scope = scopeState{own: u, allowed: map[string]bool{repositoryKey(u): true}}
	repo, err := c.repository(u, c.Ref)
	if err != nil {
		return nil, err
	}
	if err := fault.Point("source.clone.fetched"); err != nil {
		return nil, err
	}
	root, err := c.tree(repo, 0)
	if err != nil {
		return nil, err
	}
	tree, err := c.pack(root)
	if err != nil {
		return nil, err
	}
	tree.Commit, tree.dir = repo.commit.String(), c.dir
	c.progressf("packed %d files, %s", tree.Files, bytesize.Format(tree.Bytes))
	return tree, nil
}

// explain converts a library error into one that a user can act on.
func (c *clone) explain(err error) error {
	if refusal := c.guard.refusal(); refusal != nil {
		err = refusal
	}
	var coded *errs.Error
	switch {
	case c.ctx.Err() != nil:
		return fmt.Errorf("clone: %w", context.Cause(c.ctx))
	case errors.As(err, &coded):
		known := errs.New(coded.Code, "%s%s", c.where, c.redact(coded.Message)).WithField(coded.Field)
		known.Hint = c.redact(coded.Hint)
		return known
	case disk.IsFull(err):
		return disk.Error(err, "store the clone")
	case errors.Is(err, fault.ErrInjected):
		return err
	}
	return c.explainRemote(err)
}
