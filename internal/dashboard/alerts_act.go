package dashboard

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// alertActions are what the page of alerts can do.
func (s *site) alertActions() {
	s.act("POST /alerts/silence", silence)
	s.act("POST /alerts/unsilence", func(v *visit) (string, error) {
		return "/alerts", v.ask.send(http.MethodDelete, "/api/alerts/silences", url.Values{"kind": {v.PostForm.Get("kind")}, "object": {v.PostForm.Get("object")}}, nil, nil)
	})
	s.act("POST /alerts/removals", confirmRemovals)
	// What a comparison has found is shown at once, on the page that answers the form: no other page has it.
	s.pages.HandleFunc("POST /alerts/compare", s.page(compareNow))
	s.pages.HandleFunc("GET /alerts/compare", s.page(alerts))
}

func silence(v *visit) (string, error) {
	lasts, err := time.ParseDuration(v.PostForm.Get("for"))
	if err != nil {
		return "", errs.New(errs.Invalid, "the silence has no duration").WithField("for").WithHint("choose one")
	}
	return "/alerts", v.ask.send(http.MethodPut, "/api/alerts/silences", nil,
		api.SilenceSet{Kind: v.PostForm.Get("kind"), Object: v.PostForm.Get("object"), For: fsm.Millis(lasts.Milliseconds()), Reason: v.PostForm.Get("reason")}, nil)
}

func confirmRemovals(v *visit) (string, error) {
	count, err := strconv.Atoi(v.PostForm.Get("count"))
	if err != nil {
		return "", errs.New(errs.Invalid, "the form does not say how many removals are confirmed").WithField("count").WithHint("load the page again")
	}
	return "/alerts", v.ask.send(http.MethodPost, "/api/cluster/peers/"+url.PathEscape(v.PostForm.Get("node"))+"/removals", nil, api.RemovalsConfirm{Count: count}, nil)
}

// compareNow has the leader compare all nodes with the state now; with the field dry it orders nothing.
func compareNow(v *visit) (view, error) {
	if err := v.site.origin.Check(v.Request); err != nil {
		return view{}, errs.New(errs.Forbidden, "the form was sent by a page of another origin")
	}
	v.Body = http.MaxBytesReader(nil, v.Body, maxAct)
	if err := v.ParseForm(); err != nil {
		return view{}, errs.New(errs.Invalid, "the form cannot be read: %w", err)
	}
	query := url.Values{}
	if v.PostForm.Get("dry") != "" {
		query.Set("dry_run", "true")
	}
	var pass api.Pass
	if err := v.ask.send(http.MethodPost, "/api/monitoring/reconcile/trigger", query, nil, &pass); err != nil {
		return view{}, err
	}
	shown, err := alerts(v)
	if p, is := shown.data.(alertsPage); is {
		p.Compared = &pass
		shown.data = p
	}
	return shown, err
}
