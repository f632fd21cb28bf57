package dashboard

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"kontiki/errs"
)

// fingerprint identifies the values that a form shows. The form submits it in the field "was".
func fingerprint(values ...string) string {
	return fmt.Sprintf("%.12x", sha256.Sum256(fmt.Appendf(nil, "%q", values)))
}

// checkShown returns an error if the form showed values other than the current ones, because saving it would revert someone's change.
// That is allowed if it changes nothing, as when it is submitted twice.
func (v *request) checkShown(what, current, submitted string) error {
	if !v.PostForm.Has("was") || slices.Contains([]string{v.PostForm.Get("was"), submitted}, current) {
		return nil
	}
	return errs.New(errs.Conflict, "someone else has changed %s", what).WithHint("reload the page to see the change")
}
