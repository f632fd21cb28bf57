package ingress

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestACMEChallengesTakePrecedence(t *testing.T) {
	w := level5(t, "n1")
	w.deploySpec("shop", withEdge(fsm.Edge{HTTPS: fsm.HTTPSOnly}), fsm.PhaseActive, "n1")
	w.certify(time.Hour, shop)
	n := w.nodes("n1")["n1"]
	n.cfg.Challenge = func(w http.ResponseWriter, r *http.Request) bool {
		token, asks := strings.CutPrefix(r.URL.Path, challengePath)
		if asks {
			fmt.Fprint(w, r.Host, token)
		}
		return asks
	}
	plain, _ := n.listen(t)
	for _, host := range []string{shop, "not.yet.example.org"} {
		if got := body(t, browse(t, browser(t, plain, nil), "http://"+host+challengePath+"token")); got != host+"token" {
			t.Errorf("%s answers %q", host, got)
		}
	}
}

func TestProjectApprovesAnOnDemandHost(t *testing.T) {
	w := level5(t, "n1")
	id := w.deploy("shop", fsm.PhaseActive, "n1")
	n := w.nodes("n1")["n1"]
	n.site.add(id)
	asked := 0
	n.cfg.CheckOnDemandTLS = func(_ context.Context, host string) error {
		asked++
		switch host {
		case "customer.example.com":
			w.apply(fsm.CertificateVouch{Host: host, Project: "shop"})
			return nil
		case "busy.example.com":
			return errs.New(errs.TooMany, "too many unknown hosts are asked about at once")
		}
		return errs.New(errs.NotFound, "nobody knows it")
	}
	for host, want := range map[string]int{"Customer.example.com:80": 200, "stranger.example.com": 404, "busy.example.com": 429} {
		if res := n.get(t, host); res.StatusCode != want {
			t.Errorf("%s is answered %s", host, res.Status)
		}
	}
	if n.get(t, "customer.example.com"); asked != 3 {
		t.Errorf("projects were asked %d times about 3 hosts", asked)
	}
}

func TestTheAPIHasAHostOfItsOwn(t *testing.T) {
	w := level5(t, "n1")
	w.set(func(s *fsm.Settings) { s.APIDomain = "kontiki.example.org" })
	n := w.nodes("n1")["n1"]
	n.cfg.API = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "API %s %s", r.URL.Path, r.Header.Get("Authorization"))
	})
	plain, secure := n.listen(t, "127.0.0.1/32")
	const url = "://kontiki.example.org/api/version"
	ask := func(header ...string) (int, string) {
		res := browse(t, browser(t, plain, nil), "http"+url, append(header, "Authorization", "t")...)
		return res.StatusCode, body(t, res) + res.Header.Get("Location")
	}
	if status, got := ask(); status != http.StatusOK || got != "API /api/version t" {
		t.Errorf("this machine is answered %d %q", status, got)
	}
	if status, got := ask("X-Forwarded-For", "203.0.113.9"); status != http.StatusServiceUnavailable || !strings.Contains(got, "HTTPS only") {
		t.Errorf("others are answered %d %q, with a token in clear", status, got)
	}
	if status, _ := ask("X-Forwarded-For", "203.0.113.9", "X-Forwarded-Proto", "https"); status != http.StatusOK {
		t.Errorf("others over TLS are answered %d", status)
	}
	w.certify(time.Hour, "kontiki.example.org")
	if status, got := ask("X-Forwarded-For", "203.0.113.9"); status != http.StatusPermanentRedirect || !strings.HasSuffix(got, "https"+url) {
		t.Errorf("with a certificate others are answered %d %q", status, got)
	}
	if got := body(t, browse(t, browser(t, secure, nil), "https"+url)); got != "API /api/version " {
		t.Errorf("over TLS it answers %q", got)
	}
}
