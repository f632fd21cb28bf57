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
	Stored              bool // it can be shown again
	Opens               bool // Value is a URL
}

// handleSecretForm registers a form whose response contains a secret. With JavaScript, the secret replaces the form.
func (s *server) handleSecretForm(pattern string, do func(*request) (secret, error)) {
	s.pages.HandleFunc(pattern, s.signedIn(func(w http.ResponseWriter, r *http.Request, v *request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxActionSize)
		made, err := secret{}, s.checkOrigin(r)
		if err == nil {
			if err = r.ParseForm(); err != nil {
				err = errs.New(errs.Invalid, "cannot parse the form: %w", err)
			}
		}
		if err == nil {
			v.api.idempotencyKey = idempotencyKeyOf(r.PostForm)
			made, err = do(v)
		}
		if err != nil {
			respondToForm(w, v, err)
			return
		}
		saveIndex(w, r, v.api)
		f, _ := v.loadLayout() // render even after an error, because this is the only chance to show the secret
		f.fill(v, view{name: "secret", title: made.What, data: made})
		render(w, http.StatusOK, f)
	}))
}
