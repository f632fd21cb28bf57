package fsm

// CredentialAllow sets which projects may use a credential.
type CredentialAllow struct {
	Name     string   `cbor:"name"`
	Projects []string `cbor:"projects,omitempty"` // empty allows all projects
}

// Kind implements Body.
func (CredentialAllow) Kind() Kind { return "credential.allow" }

func init() {
	registerAt(Level7, true, applyCredentialAllow, func(b CredentialAllow) string { return b.Name })
}

func applyCredentialAllow(t *tx, _ Command, b CredentialAllow) (any, error) {
	old := t.state().Credential(b.Name)
	if old == nil {
		return nil, notFound("credential", b.Name)
	}
	if err := checkCredentialProjects(old.Kind, b.Projects); err != nil {
		return nil, err
	}
	c := *old
	c.Projects, c.UpdatedAt = b.Projects, t.now
	put(t, tableCredentials, &c, &c.Indexes)
	return nil, nil
}
