package dashboard

import (
	"net/http"

	"kontiki/errs"
	"kontiki/fsm"
)

// secret is what is shown this once.
type secret struct {
	What, Value, Advice string
	Until               fsm.Time // 0 for good
	Back                string
}

// reveal registers an action whose answer has a secret in it. Where there is script it is shown in the place of the form.
func (s *site) reveal(pattern string, do func(*visit) (secret, error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		token := tokenOf(r)
		if token == "" {
			toSignIn(w, r)
			return
		}
		v := s.visit(r, token)
		r.Body = http.MaxBytesReader(w, r.Body, maxAct)
		made, err := secret{}, s.ownForm(r)
		if err == nil {
			if err = r.ParseForm(); err != nil {
				err = errs.New(errs.Invalid, "the form cannot be read: %w", err)
			}
		}
		if err == nil {
			v.ask.once = onceFor(r.PostForm)
			made, err = do(v)
		}
		if err != nil {
			answerForm(w, v, err)
			return
		}
		keepIndex(w, r, v.ask)
		f, _ := v.frame() // the secret is what is shown: it would be lost
		f.fill(v, view{name: "secret", title: made.What, data: made})
		render(w, http.StatusOK, f)
	})
}
