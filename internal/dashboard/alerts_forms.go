package dashboard

import (
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// alertActions registers the forms of the alerts page.
func (s *server) alertActions() {
	s.handleForm("POST /alerts/silence", silence)
	s.handleForm("POST /alerts/unsilence", func(v *request) (string, error) {
		return "/alerts", v.api.EndSilence(v.Context(), v.PostForm.Get("kind"), v.PostForm.Get("object"))
	})
	s.handleForm("POST /alerts/removals", func(v *request) (string, error) { return "/alerts", confirmRemovals(v, v.PostForm.Get("node")) })
	// The result of a reconciliation is not stored, so it is rendered directly instead of after a redirect.
	s.pages.HandleFunc("POST /alerts/compare", s.page(reconcileNow))
	s.pages.HandleFunc("GET /alerts/compare", s.page(alerts))
}

func silence(v *request) (string, error) {
	lasts, err := input.Duration(v.PostForm.Get("for"))
	if err != nil {
		return "", errs.New(errs.Invalid, "a duration is required").WithField("for").WithHint("select how long to silence the alert")
	}
	return "/alerts", errOf(v.api.Silence(v.Context(), api.SilenceSet{Kind: v.PostForm.Get("kind"), Object: v.PostForm.Get("object"), For: fsm.Millis(lasts.Milliseconds()), Reason: v.PostForm.Get("reason")}))
}

func confirmRemovals(v *request, node string) error {
	count, err := parseNumber("count", v.PostForm.Get("count"))
	if err != nil {
		return err
	}
	return v.api.ConfirmRemovals(v.Context(), node, int(count))
}

// reconcileNow triggers a reconciliation on the leader. The form field dry makes it a dry run.
func reconcileNow(v *request) (view, error) {
	if err := v.server.checkOrigin(v.Request); err != nil {
		return view{}, err
	}
	v.Body = http.MaxBytesReader(nil, v.Body, maxActionSize)
	if err := v.ParseForm(); err != nil {
		return view{}, errs.New(errs.Invalid, "cannot parse the form: %w", err)
	}
	pass, err := v.api.Reconcile(v.Context(), v.PostForm.Get("dry") != "")
	if err != nil {
		return view{}, err
	}
	shown, err := alerts(v)
	if p, is := shown.data.(alertsPage); is {
		p.Reconciled = &pass
		shown.data = p
	}
	return shown, err
}
