package access

import (
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// checkNewUser rejects a name that could be mistaken for another actor's. Only a cluster administrator may reuse a token's name.
func checkNewUser(c *rest.Call, state *fsm.State, name string) error {
	if state.User(name) != nil {
		return nil // the user exists: Apply rejects the command, or returns the earlier result if this is a retry
	}
	forms := rest.SkeletonsOf(name)
	if strings.ContainsAny(forms.Folded, ": ") || forms.Folded == "" {
		return errs.New(errs.Invalid, "%q is not a valid username: it could be mistaken for a node, a webhook or a token", errs.Clip(name)).WithField("name").
			WithHint("use letters, digits and . - _ @ +")
	}
	if rest.SimilarUser(state, name) != nil || !c.Administers("") && similarToken(state, name) {
		return errs.New(errs.Exists, "%q is too similar to a name that is already in use", errs.Clip(name)).WithField("name").WithHint("choose another name")
	}
	return nil
}

// similarToken reports whether name could be mistaken for a token that is recorded without the prefix.
func similarToken(state *fsm.State, name string) bool {
	forms := rest.SkeletonsOf(name)
	for t := range state.Tokens() {
		if t.User == "" && t.Maker == "" && forms.Match(rest.SkeletonsOf(t.Name)) {
			return true
		}
	}
	return false
}
