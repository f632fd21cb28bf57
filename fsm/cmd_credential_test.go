package fsm

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

func TestCredentialSet(t *testing.T) {
	m := three(t)
	m.ok(credential("hub", CredentialRegistry, "registry.example.org:5000"))
	made := m.lastTime()
	again := credential("hub", CredentialRegistry, "registry.example.org")
	again.Secret = box("other")
	m.ok(again)
	c := m.state().Credential("hub")
	if c == nil || c.Kind != CredentialRegistry || c.Server != "registry.example.org" || c.Username != "robot" || !c.Secret.equal(box("other")) {
		t.Errorf("credential is %+v", c)
	}
	if c.CreatedAt != made || c.UpdatedAt != m.lastTime() || c.CreateIndex >= c.ModifyIndex || count(m.state().Credentials()) != 1 {
		t.Errorf("credential is %+v", c)
	}
	key := credential("key", CredentialSSH, "192.0.2.7")
	key.KnownHosts = "git.example.org ssh-ed25519 AAAA\n"
	m.ok(key)
	m.ok(credential("six", CredentialGit, "[2001:db8::1]:8443"))
	if got := ids(m.state().Credentials(), func(c *Credential) string { return c.Name }); got != "hub key six" {
		t.Errorf("credentials are %q", got)
	}
}

func TestCredentialSetRefusals(t *testing.T) {
	m := three(t)
	for field, changes := range map[string][]func(*CredentialSet){
		"name": {func(b *CredentialSet) { b.Name = "" }, func(b *CredentialSet) { b.Name = "../x" }},
		"kind": {func(b *CredentialSet) { b.Type = "letter" }},
		"server": {func(b *CredentialSet) { b.Server = "" }, func(b *CredentialSet) { b.Server = "https://x.org" }, func(b *CredentialSet) { b.Server = "x.org/path" },
			func(b *CredentialSet) { b.Server = "x.org:0" }, func(b *CredentialSet) { b.Server = "x.org:99999" }, func(b *CredentialSet) { b.Server = "x.org:080" },
			func(b *CredentialSet) { b.Server = "-x" }, func(b *CredentialSet) { b.Server = strings.Repeat("a.", 200) + "org" }},
		"username":    {func(b *CredentialSet) { b.Username = "a\n" }, func(b *CredentialSet) { b.Username = strings.Repeat("a", 256) }},
		"known_hosts": {func(b *CredentialSet) { b.KnownHosts = "x" }, func(b *CredentialSet) { b.Type, b.KnownHosts = CredentialSSH, strings.Repeat("x", maxKnownHosts+1) }},
		"secret":      {func(b *CredentialSet) { b.Secret.Box = make([]byte, maxEnvBox+1) }},
	} {
		for _, change := range changes {
			b := credential("hub", CredentialGit, "git.example.org")
			change(&b)
			if err := m.refuse(errs.Invalid, b); err.Field != field || err.Hint == "" {
				t.Errorf("%+v: the field is %q", b, err.Field)
			}
		}
	}
	bare := credential("hub", CredentialGit, "git.example.org")
	bare.Secret = Sealed{}
	m.refuse(errs.BadCommand, bare)
}

func TestCredentialsAreBounded(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	for i := range maxCredentials {
		m.ok(credential(fmt.Sprintf("c%d", i), CredentialGit, "git.example.org"))
	}
	m.refuse(errs.Conflict, credential("late", CredentialGit, "git.example.org"))
	m.ok(credential("c7", CredentialGit, "git.example.com"))
	m.ok(CredentialDelete{Name: "c7"})
	m.ok(credential("late", CredentialGit, "git.example.org"))
}

func TestCredentialDelete(t *testing.T) {
	m := three(t)
	m.refuse(errs.NotFound, CredentialDelete{Name: "git"})
	m.ok(credential("git", CredentialGit, "git.example.org"))
	m.ok(ProjectCreate{Name: "blog"})
	h := hook()
	h.Git.Credential = "git"
	m.ok(ProjectHook{Project: "blog", Hook: &h})
	if err := m.refuse(errs.Conflict, CredentialDelete{Name: "git"}); !strings.Contains(err.Message, "blog") || err.Hint == "" {
		t.Errorf("the error is %v", err)
	}
	m.ok(ProjectHook{Project: "blog"})
	m.ok(CredentialDelete{Name: "git"})
	if m.state().Credential("git") != nil {
		t.Error("it is there")
	}
}
