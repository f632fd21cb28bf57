package source

import (
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"github.com/go-git/go-git/v5/storage/filesystem"

	"kontiki/errs"
)

// The library leaves out multi_ack by default, because it cannot go on with a conversation about what both sides have. A
// clone has nothing, so there is none, and Azure DevOps refuses who does not offer it.
func init() { transport.UnsupportedCapabilities = []capability.Capability{capability.ThinPack} }

// shortestSHA is the least git accepts of an abbreviated commit.
const shortestSHA = 4

// want is what a ref came to be: an object to look for, or, when the server does not say which it is, a beginning of its
// name to look for in everything there is.
type want struct {
	object plumbing.Hash
	ask    plumbing.Hash // the object that the server is asked for to get it: the annotated tag of a commit, or the object itself
	prefix string        // of a commit or a tag, in place of both
	what   string        // for people
	tip    bool          // the server has advertised what it is asked for
}

func advertised(h plumbing.Hash, what string) want {
	return want{object: h, ask: h, what: what, tip: true}
}

// resolve finds what a ref means among those a server advertises: as for git, a branch before a tag, and only when there
// is neither, a shortened SHA. A full SHA is that commit, whatever somebody has called a branch.
func resolve(ref string, adv *packp.AdvRefs) (want, error) {
	if ref == "" || ref == "HEAD" {
		if adv.Head == nil {
			return want{}, gitFailed("the repository's HEAD names a branch that does not exist").WithField("git.ref").
				WithHint("name a branch, a tag or a commit")
		}
		return advertised(*adv.Head, "HEAD"), nil
	}
	if plumbing.IsHash(ref) {
		return resolveSHA(strings.ToLower(ref), adv), nil
	}
	for _, t := range []struct{ prefix, what string }{{"refs/heads/", "branch "}, {"refs/tags/", "tag "}, {"", ""}} {
		if t.prefix == "" && !strings.HasPrefix(ref, "refs/") {
			continue
		}
		if h, ok := adv.References[t.prefix+ref]; ok {
			return advertised(h, t.what+ref), nil
		}
	}
	if !looksLikeSHA(ref) {
		return want{}, noSuchRef(ref, adv)
	}
	return resolveSHA(strings.ToLower(ref), adv), nil
}

// resolveSHA finds an object by its name. A server that gives only what it advertises gives a commit that nothing but an
// annotated tag names with that tag, and not by the commit's own name.
func resolveSHA(sha string, adv *packp.AdvRefs) want {
	what := "commit " + sha
	if len(sha) < 2*len(plumbing.ZeroHash) {
		return want{prefix: sha, what: what}
	}
	h := plumbing.NewHash(sha)
	found := want{object: h, ask: h, what: what}
	for name, tip := range adv.References {
		if tip == h {
			return advertised(h, what)
		}
		if adv.Peeled[name] == h && (!found.tip || tip.String() < found.ask.String()) {
			found.ask, found.tip = tip, true
		}
	}
	return found
}

func looksLikeSHA(ref string) bool {
	if len(ref) < shortestSHA || len(ref) > 2*len(plumbing.ZeroHash) {
		return false
	}
	_, err := hex.DecodeString(ref[:len(ref)&^1])
	return err == nil && strings.Trim(strings.ToLower(ref), "0123456789abcdef") == ""
}

func noSuchRef(ref string, adv *packp.AdvRefs) error {
	var names []string
	for name := range adv.References {
		if branch, ok := strings.CutPrefix(name, "refs/heads/"); ok {
			names = append(names, branch)
		} else if tag, ok := strings.CutPrefix(name, "refs/tags/"); ok {
			names = append(names, tag)
		}
	}
	slices.Sort(names)
	e := gitFailed("the repository has no branch, tag or commit %q", ref).WithField("git.ref")
	if near := errs.Nearest(ref, names); near != "" {
		return e.WithHint("did you mean %s?", near)
	}
	const shown = 8
	hint := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		hint += ", …"
	}
	return e.WithHint("it has: %s", hint)
}

func noSuchCommit(what string) error {
	return gitFailed("the repository has no %s on any branch or tag", what).WithField("git.ref").
		WithHint("push the commit, or give its full SHA")
}

// givesBySHA reports whether a server gives an object because it is asked for by name.
func givesBySHA(w want, caps *capability.List) bool {
	return w.tip || caps.Supports(capability.AllowReachableSHA1InWant) || caps.Supports("allow-any-sha1-in-want") ||
		caps.Supports(capability.AllowTipSHA1InWant)
}

// tips are all branches and tags, to get everything by.
func tips(adv *packp.AdvRefs) []plumbing.Hash {
	var all []plumbing.Hash
	for name, h := range adv.References {
		if strings.HasPrefix(name, "refs/heads/") || strings.HasPrefix(name, "refs/tags/") {
			all = append(all, h)
		}
	}
	if adv.Head != nil {
		all = append(all, *adv.Head)
	}
	plumbing.HashesSort(all)
	return slices.Compact(all)
}

// commitIn finds the commit that is wanted among what was received. A commit goes before a tag that begins alike.
func commitIn(s *filesystem.Storage, w want) (*object.Commit, error) {
	if w.prefix == "" {
		return peel(s, w.object)
	}
	commit, err := commitByPrefix(s, w, func(h plumbing.Hash) (*object.Commit, error) { return object.GetCommit(s, h) })
	if errors.Is(err, plumbing.ErrObjectNotFound) {
		return commitByPrefix(s, w, func(h plumbing.Hash) (*object.Commit, error) { return peel(s, h) })
	}
	return commit, err
}

func commitByPrefix(s *filesystem.Storage, w want, get func(plumbing.Hash) (*object.Commit, error)) (*object.Commit, error) {
	raw, err := hex.DecodeString(w.prefix[:len(w.prefix)&^1])
	if err != nil {
		return nil, err
	}
	hashes, err := s.HashesWithPrefix(raw)
	if err != nil {
		return nil, err
	}
	var found *object.Commit
	for _, h := range hashes {
		if !strings.HasPrefix(h.String(), w.prefix) {
			continue
		}
		commit, err := get(h)
		if errors.Is(err, plumbing.ErrObjectNotFound) {
			continue // an object of another kind
		}
		if err != nil {
			return nil, err
		}
		if found != nil && found.Hash != commit.Hash {
			return nil, gitFailed("%s is ambiguous: it may be %s and %s", w.what, found.Hash, commit.Hash).WithField("git.ref").
				WithHint("give more digits")
		}
		found = commit
	}
	if found == nil {
		return nil, plumbing.ErrObjectNotFound
	}
	return found, nil
}

// peel follows annotated tags to a commit.
func peel(s *filesystem.Storage, h plumbing.Hash) (*object.Commit, error) {
	for range 10 {
		commit, err := object.GetCommit(s, h)
		if !errors.Is(err, plumbing.ErrObjectNotFound) {
			return commit, err
		}
		tag, err := object.GetTag(s, h)
		if err != nil {
			return nil, err
		}
		if tag.TargetType != plumbing.CommitObject && tag.TargetType != plumbing.TagObject {
			return nil, gitFailed("the tag %s is of a %s, not of a commit", tag.Name, tag.TargetType).WithField("git.ref").
				WithHint("name a branch, a tag of a commit, or a commit")
		}
		h = tag.Target
	}
	return nil, gitFailed("the tag leads to other tags, too many levels deep").WithField("git.ref").WithHint("name the commit")
}

// request is for one commit, or, with no want, for everything.
func request(adv *packp.AdvRefs, w *want) (*packp.UploadPackRequest, error) {
	if formats := adv.Capabilities.Get("object-format"); len(formats) > 0 && formats[0] != "sha1" {
		return nil, gitFailed("the repository uses the object format %s, which is not supported", errs.Line(formats[0])).
			WithField("git.url").WithHint("use a repository with SHA-1 object names")
	}
	transport.FilterUnsupportedCapabilities(adv.Capabilities)
	req := packp.NewUploadPackRequestFromCapabilities(adv.Capabilities)
	if w == nil {
		req.Wants = tips(adv)
		return req, nil
	}
	req.Wants = []plumbing.Hash{w.ask}
	if adv.Capabilities.Supports(capability.Shallow) {
		req.Depth = packp.DepthCommits(1)
		if err := req.Capabilities.Set(capability.Shallow); err != nil {
			return nil, err
		}
	}
	return req, nil
}
