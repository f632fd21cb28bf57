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
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// clonePrefix begins the names of the folders that clones work in.
const clonePrefix = "clone-"

// GitCredential is shown to one git server. The zero value shows nothing.
type GitCredential struct {
	Server     string // host, or host:port when it is not the usual one: shown to no other
	Username   string
	Secret     string // of https a password or token, of ssh a private key in PEM
	KnownHosts string // of ssh, in the form of OpenSSH's file
}

// CloneRequest names a tree of a repository. It is checked again as CheckGit does.
type CloneRequest struct {
	URL, Ref   string // Ref is a branch, tag or commit; "" for the remote's HEAD
	Submodules bool
	LFS        bool // without it, pointer files stay what they are
	Credential GitCredential
	Rules      GitRules
	Limits     Limits            // of the tree; zero for DefaultLimits
	Dir        string            // temporary folders are made in it
	Say        func(line string) // takes progress; nil for nobody
	// Output gives the directory that is published by the words of the tree's project file, which is packed though .kontikiignore
	// names it; nil for none.
	Output func(project []byte) string

	network network
}

// GitTree is the tree of a commit as an archive. Close frees what it takes on the disk.
type GitTree struct {
	*os.File
	Format Format
	Commit string // SHA, 40 hex digits
	Files  int
	Bytes  int64 // of all files, unpacked
	dir    string
}

// Close closes the archive and removes it.
func (t *GitTree) Close() error { return errors.Join(t.File.Close(), os.RemoveAll(t.dir)) }

// CleanClones removes what clones of a process that was killed have left in the directory. Nothing may clone there.
func CleanClones(dir string) error {
	left, err := filepath.Glob(filepath.Join(dir, clonePrefix+"*"))
	for _, d := range left {
		err = errors.Join(err, os.RemoveAll(d))
	}
	if err != nil {
		return fmt.Errorf("remove what interrupted clones have left: %w", err)
	}
	return nil
}

// Clone gets exactly one commit of a repository and packs its tree as an archive that Walk reads: regular files in a
// fixed order, without times, owners and .git. Symbolic links that stay inside the tree become copies of what they
// lead to, dangling ones are left out, ones that leave the tree are refused. What .kontikiignore names is left out.
//
// No program is run. The errors are those of CheckGit, GitFailed (no such repository, ref or commit, or no access),
// TooLarge, Policy (an address that is not allowed), Unavailable (the server cannot be reached now), DiskFull and the
// context's. Whatever happens, an error leaves nothing in Dir.
func Clone(ctx context.Context, r CloneRequest) (*GitTree, error) {
	if err := CheckGit(r.URL, r.Ref, r.Rules); err != nil {
		return nil, err
	}
	if err := fault.Point("source.clone.before"); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return nil, disk.Error(err, "make the folder for clones")
	}
	dir, err := os.MkdirTemp(r.Dir, clonePrefix)
	if err != nil {
		return nil, disk.Error(err, "make a folder for the clone")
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
			return nil, errors.Join(err, fmt.Errorf("remove the clone: %w", rerr))
		}
		return nil, err
	}
	return tree, nil
}

// clone is one Clone under way, submodules included.
type clone struct {
	CloneRequest
	ctx    context.Context
	dir    string
	guard  *guard
	hidden *strings.Replacer // secrets out of texts
	open   []io.Closer       // to be closed when all is packed
	made   int               // folders so far
	where  string            // which submodule failed, for messages; "" for the repository itself
	// entries of all trees, and submodules, so far
	entries, modules int
}

func newClone(ctx context.Context, r CloneRequest, dir string) *clone {
	if r.Limits == (Limits{}) {
		r.Limits = DefaultLimits
	}
	return &clone{CloneRequest: r, ctx: ctx, dir: dir, guard: newGuard(r.network, r.Rules), hidden: hide(r.Credential)}
}

// hide makes what removes a credential from texts, in all forms it may be echoed in.
func hide(c GitCredential) *strings.Replacer {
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

func (c *clone) say(format string, args ...any) {
	if c.Say != nil {
		c.Say(c.redact(fmt.Sprintf(format, args...)))
	}
}

func (c *clone) run() (*GitTree, error) {
	u, err := parseGitURL(c.URL)
	if err != nil {
		return nil, err
	}
	if err := c.fits(u); err != nil {
		return nil, err
	}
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
	c.say("packed %d files, %s", tree.Files, sizeText(tree.Bytes))
	return tree, nil
}

// explain makes of what the libraries say what a user can act on.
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
	case isDiskFull(err):
		return disk.Error(err, "store the clone")
	case errors.Is(err, fault.ErrInjected):
		return err
	}
	return c.explainRemote(err)
}
