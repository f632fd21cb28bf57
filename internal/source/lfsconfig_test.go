package source

import (
	"strings"
	"testing"

	"kontiki/errs"
)

// The credential is sent to the LFS server only if that is on the credential's host.
func TestLFSConfigNamesTheServer(t *testing.T) {
	s, other := newGitServer(t), newGitServer(t)
	oid, text := pointer("a large file")
	r := s.repo(t, "x.git")
	for name, tt := range map[string]struct {
		config string
		at     *gitServer
	}{
		"for all remotes":       {"[lfs]\n\turl = " + other.URL + "/team/info/lfs/\n", other},
		"at the top":            {"[lfs]\n\turl = " + other.URL + "/info/lfs\n", other},
		"for the remote":        {"[remote \"origin\"]\n\tlfsurl = \"" + other.URL + "/x/info/lfs\"\n", other},
		"the first before that": {"[remote \"origin\"]\n\tlfsurl = https://git.example.org/x\n[lfs]\n\turl = " + other.URL + "/info/lfs\n", other},
		"on the same host":      {"[lfs]\n\turl = " + s.URL + "/elsewhere/info/lfs\n", s},
	} {
		t.Run(name, func(t *testing.T) {
			r.commit(map[string]string{"big.bin": text, lfsConfig: tt.config})
			l := &lfsStore{objects: map[string]string{oid: "a large file"}, serve: tt.at}
			tt.at.on(l.handle)
			defer tt.at.on(nil)
			req := s.request(t, "x.git", "")
			req.network.roots.AddCert(other.Certificate())
			req.LFS, req.Credential = true, GitCredential{Server: s.host(), Secret: "secret"}
			if files, _ := cloned(t, req); files["big.bin"] != "a large file" {
				t.Errorf("got %q", files["big.bin"])
			}
			if shown := tt.at == s; len(l.auth) != 2 || (l.auth[0] != "") != shown || (l.auth[1] != "") != shown {
				t.Errorf("the LFS server is shown %q", l.auth)
			}
		})
	}
}

func TestForbiddenLFSServers(t *testing.T) {
	s := newGitServer(t)
	_, text := pointer("a large file")
	for address, want := range map[string]struct {
		code errs.Code
		says string
	}{
		"http://lfs.example.org/x":              {errs.Invalid, "scheme http"},
		"ssh://git@lfs.example.org/x":           {errs.Invalid, "must have an https URL"},
		"git@lfs.example.org:x":                 {errs.Invalid, "must have an https URL"},
		"file:///srv/lfs":                       {errs.Invalid, "must have an https URL"},
		"https://me:hunter2@lfs.example.org/x":  {errs.Invalid, "credentials"},
		"https://169.254.169.254/latest":        {errs.Policy, "link-local"},
		"https://[::ffff:169.254.169.254]/late": {errs.Policy, "link-local"},
		"nonsense":                              {errs.Invalid, "not a repository URL"},
	} {
		r := s.repo(t, "x")
		r.commit(map[string]string{"big.bin": text, lfsConfig: "[lfs]\nurl = " + address + "\n"})
		req := s.request(t, "x", "")
		cloned(t, req) // without LFS, the file has no effect
		req.LFS = true
		if err := refused(t, req, want.code, lfsConfig, want.says); strings.Contains(err.Error(), "hunter2") || errs.From(err).Field != "git.lfs" {
			t.Errorf("%s: %v", address, err)
		}
	}
	r := s.repo(t, "x")
	r.commit(map[string]string{lfsConfig: "[lfs\n"})
	req := s.request(t, "x", "")
	req.LFS = true
	refused(t, req, errs.InvalidArchive, lfsConfig)
}
