package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestGitSources(t *testing.T) {
	m := three(t)
	for _, url := range []string{"https://git.example.org/team/app.git", "https://git.example.org:8443/app", "ssh://git@git.example.org/app",
		"ssh://git.example.org:2222/~me/app", "git@git.example.org:team/app.git", "git.example.org:app"} {
		if err := m.state().CheckSource("shop", Source{Type: SourceGit, Git: &Git{URL: url}}); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	for _, url := range []string{"", "-oProxyCommand=x", "--upload-pack=x", "ext::sh -c x", "ext::x", "http://git.example.org/app", "git://git.example.org/app",
		"https://", "https://git.example.org", "https://git.example.org/", "https:///app", "https://git.example.org/-app", "https://-x/app",
		"ssh://-oProxyCommand=x/app", "ssh://-l@git.example.org/app", "git@-x:app", "git@git.example.org:-app", "git@git.example.org:/-app", "a:b:c",
		"https://git.example.org/a b", "https://git.example.org/\x00", "https://git.example.org/a\nb", "https://git.example.org/\u202e",
		"https://git.example.org/app?token=x", "https://git.example.org/app#x", "https://git.example.org\\app", "https://%zz/app",
		"file://host/app", strings.Repeat("x", 3000)} {
		refused(t, m, Source{Type: SourceGit, Git: &Git{URL: url}}, errs.Invalid, "git.url")
	}
}

func refused(t *testing.T, m *machine, src Source, code errs.Code, field string) *errs.Error {
	t.Helper()
	err := errs.From(m.state().CheckSource("shop", src))
	if err == nil || err.Code != code || err.Field != field {
		t.Fatalf("%+v %+v %+v gives %v (%q), want %s of %s", src, src.Git, src.Image, err, errs.CodeOf(err), code, field)
	}
	return err
}

// Credentials in a URL are rejected, and the error does not repeat them.
func TestCredentialsInAURLAreNotRepeated(t *testing.T) {
	m := three(t)
	for _, url := range []string{"https://canary@git.example.org/app", "https://me:canary@git.example.org/app", "ssh://git:canary@git.example.org/app"} {
		err := refused(t, m, Source{Type: SourceGit, Git: &Git{URL: url}}, errs.Invalid, "git.url")
		if strings.Contains(err.Error(), "canary") || err.Hint == "" {
			t.Errorf("the error is %v", err)
		}
	}
}

// Repositories on a node's local disk must be allowed by the operator.
func TestLocalRepositories(t *testing.T) {
	m := three(t)
	local := Source{Type: SourceGit, Git: &Git{URL: "/srv/git/app.git"}}
	refused(t, m, local, errs.Policy, "git.url")
	refused(t, m, Source{Type: SourceGit, Git: &Git{URL: "file:///srv/git/app.git"}}, errs.Policy, "git.url")
	s := DefaultSettings()
	s.Sources.Local = true
	m.ok(m.settings(s))
	if err := m.state().CheckSource("shop", local); err != nil {
		t.Error(err)
	}
	for _, url := range []string{"/srv/../etc", "//srv/app", "/srv//app", "file://"} {
		refused(t, m, Source{Type: SourceGit, Git: &Git{URL: url}}, errs.Invalid, "git.url")
	}
	m.ok(credential("key", CredentialGit, "git.example.org"))
	local.Git.Credential = "key"
	refused(t, m, local, errs.Invalid, "git.credential")
}

func TestRefs(t *testing.T) {
	m := three(t)
	at := func(ref, commit string) Source {
		return Source{Type: SourceGit, Git: &Git{URL: "https://git.example.org/app", Ref: ref, Commit: commit}}
	}
	for _, ref := range []string{"", "main", "release/1.2", "v1.2", "refs/heads/main", "ünïcode", strings.Repeat("a", 40)} {
		if err := m.state().CheckSource("shop", at(ref, "")); err != nil {
			t.Errorf("%q: %v", ref, err)
		}
	}
	for _, ref := range []string{"-x", "--upload-pack=x", "a b", "a..b", "a~1", "a^", "a:b", "a?", "a*", "a[b", `a\b`, "a@{1}", "a.lock", "a/", "a\x07", strings.Repeat("a", 256)} {
		refused(t, m, at(ref, ""), errs.Invalid, "git.ref")
	}
	refused(t, m, at("", "abc"), errs.Invalid, "git.commit")
}

func TestImageSources(t *testing.T) {
	m := three(t)
	image := func(i Image) Source { return Source{Type: SourceImage, Image: &i} }
	for _, i := range []Image{{Reference: "docker.io/library/nginx:1.27"}, {Reference: "app", Pull: PullNever},
		{Reference: "localhost:5000/app", Pull: PullAlways, Digest: digest("x")}} {
		if err := m.state().CheckSource("shop", image(i)); err != nil {
			t.Errorf("%+v: %v", i, err)
		}
	}
	for _, ref := range []string{"", "-v", "a b", "a\x00", "a\u202eb", `a\b`, strings.Repeat("a", 513)} {
		refused(t, m, image(Image{Reference: ref}), errs.Invalid, "image.reference")
	}
	refused(t, m, image(Image{Reference: "app", Pull: "often"}), errs.Invalid, "image.pull")
	refused(t, m, image(Image{Reference: "app", Digest: "sha256:x"}), errs.Invalid, "image.digest")
}

// A source must have exactly the fields that its type requires.
func TestMixedSources(t *testing.T) {
	m := three(t)
	git, image := &Git{URL: "https://git.example.org/app"}, &Image{Reference: "app"}
	for _, s := range []Source{{}, {Type: "letter"}, {Type: SourceGit}, {Type: SourceImage}, {Type: SourceGit, Git: git, Image: image},
		{Type: SourceUpload, Digest: digest("x"), Git: git}, {Type: SourceGit, Git: git, Digest: digest("x")}, {Type: SourceGit, Git: git, Size: 1},
		{Type: SourceImage, Image: image, Format: "tar"}, {Type: SourceUpload}, {Type: SourceUpload, Digest: digest("x"), Size: -1},
		{Type: SourceGit, Git: git, Label: "\x07"}} {
		refused(t, m, s, errs.Invalid, "source")
	}
}

// A credential is used only for its own server and type of source.
func TestCredentialsFitTheirServer(t *testing.T) {
	m := three(t)
	m.ok(credential("git", CredentialGit, "git.example.org"))
	m.ok(credential("git-port", CredentialGit, "git.example.org:8443"))
	m.ok(credential("key", CredentialSSH, "git.example.org"))
	m.ok(credential("hub", CredentialRegistry, "registry.example.org"))
	m.ok(credential("hub-port", CredentialRegistry, "registry.example.org:5000"))
	git := func(url, c string) Source { return Source{Type: SourceGit, Git: &Git{URL: url, Credential: c}} }
	image := func(ref, c string) Source {
		return Source{Type: SourceImage, Image: &Image{Reference: ref, Credential: c}}
	}
	for _, s := range []Source{git("https://git.example.org/app", "git"), git("https://GIT.example.org:443/app", "git"), git("https://git.example.org:8443/app", "git-port"),
		git("ssh://git@git.example.org/app", "key"), git("git@git.example.org:app", "key"), git("ssh://git@git.example.org:22/app", "key"),
		image("registry.example.org/app", "hub"), image("registry.example.org:5000/app", "hub-port")} {
		if err := m.state().CheckSource("shop", s); err != nil {
			t.Errorf("%+v %+v: %v", s.Git, s.Image, err)
		}
	}
	for _, s := range []Source{git("https://git.example.com/app", "git"), git("https://git.example.org:8443/app", "git"), git("https://git.example.org/app", "git-port"),
		git("https://git.example.org/app", "key"), git("git@git.example.org:app", "git"), git("ssh://git@git.example.org:2222/app", "key"), git("https://git.example.org/app", "hub")} {
		refused(t, m, s, errs.Invalid, "git.credential")
	}
	refused(t, m, git("https://git.example.org/app", "none"), errs.NotFound, "git.credential")
	for _, s := range []Source{image("docker.io/library/app", "hub"), image("registry.example.org:5000/app", "hub"), image("registry.example.org/app", "git")} {
		refused(t, m, s, errs.Invalid, "image.credential")
	}
}

func TestABuildsCredentialIsForRegistries(t *testing.T) {
	m := three(t)
	m.ok(credential("base", CredentialRegistry, "registry.example.org"))
	m.ok(credential("forge", CredentialGit, "git.example.org"))
	for name, code := range map[string]errs.Code{"base": "", "forge": errs.Invalid, "nothing": errs.NotFound} {
		b := creation(len(name), "blog")
		b.Spec.Build.Credential = name
		if code == "" {
			m.ok(b)
			continue
		}
		err := m.state().CheckBuild("shop", b.Spec.Build)
		if e := errs.From(err); e.Code != code || e.Field != "build.credential" || e.Hint == "" {
			t.Errorf("%s: %v", name, err)
		}
		m.refuse(code, b)
	}
	spec := DefaultSpec()
	spec.Build.Credential = "../x"
	if e := errs.From(spec.Validate()); e.Field != "build.credential" {
		t.Errorf("a name that is none: %v", e)
	}
}
