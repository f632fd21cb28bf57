package fsm

import (
	"slices"
	"testing"

	"kontiki/errs"
)

func TestCredentialIsLimitedToItsProjects(t *testing.T) {
	m := atLevel(t, Level7)
	set := credential("hub", CredentialRegistry, "registry.example.org")
	set.Projects = []string{"shop"}
	m.ok(set)
	m.ok(credential("key", CredentialSSH, "git.example.org"))
	m.ok(CredentialAllow{Name: "key", Projects: []string{"shop", "docs"}})

	private := Source{Type: SourceImage, Image: &Image{Reference: "registry.example.org/app", Credential: "hub"}}
	for project, allowed := range map[string]bool{"shop": true, "docs": false} {
		for what, err := range map[string]error{"source": m.state().CheckSource(project, private), "build": m.state().CheckBuild(project, Build{Credential: "hub"})} {
			if (err == nil) != allowed || err != nil && errs.CodeOf(err) != errs.Policy {
				t.Errorf("the %s of project %s: %v", what, project, err)
			}
		}
	}
	if err := m.state().CheckBuild("blog", Build{SSH: "key"}); errs.CodeOf(err) != errs.Policy {
		t.Errorf("a key for the steps of another project's build: %v", err)
	}

	set.Projects, set.Secret = nil, box("another")
	m.ok(set)
	if p := m.state().Credential("hub").Projects; !slices.Equal(p, []string{"shop"}) {
		t.Errorf("a new secret opens the credential to %v", p)
	}
	m.ok(CredentialAllow{Name: "hub"})
	if err := m.state().CheckSource("docs", private); err != nil {
		t.Errorf("when all may use it: %v", err)
	}

	m.refuse(errs.NotFound, CredentialAllow{Name: "none"})
	m.refuse(errs.Invalid, CredentialAllow{Name: "hub", Projects: []string{"../x"}})
	m.ok(credential("mail", CredentialSMTP, "mail.example.org"))
	m.refuse(errs.Invalid, CredentialAllow{Name: "mail", Projects: []string{"shop"}})
}
