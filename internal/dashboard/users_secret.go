package dashboard

import (
	"net/http"

	"kontiki/errs"
	"kontiki/fsm"
)

// secret is a value that is shown only once.
type secret struct {
	What, Value, Advice string
	Until               fsm.Time // 0 if it never expires
	Back                string
}

// reveal registers a form whose response contains a secret. With JavaScript, the secret replaces the form.
func (s *site) reveal(pattern string, do func(*visit) (secret, error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		token := tokenOf(r)
		if token == "" {
			toSignIn(w, r)
			return
		}
		v := s.visit(r, token)
		r.Body = http.MaxBytesReader(w, r.Body, maxActionSize)
		made, err := secret{}, s.ownForm(r)
		if err == nil {
			if err = r.ParseForm(); err != nil {
				err = errs.New(errs.Invalid, "cannot parse the form: %w", err)
			}
		}
		if err == nil {
			v.ask.once = onceFor(r.PostForm)
			made, err = do(v)
		}
		if err != nil {
			respondToForm(w, v, err)
			return
		}
		keepIndex(w, r, v.ask)
		f, _ := v.frame() // ignore errors: the secret cannot be shown again
		f.fill(v, view{name: "secret", title: made.What, data: made})
		render(w, http.StatusOK, f)
	})
}
