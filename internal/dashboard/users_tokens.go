package dashboard

import (
	"net/url"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// spans maps the form's expiry options to durations.
var spans = map[string]time.Duration{"": 0, "7d": 7 * 24 * time.Hour, "90d": 90 * 24 * time.Hour, "365d": 365 * 24 * time.Hour}

func createToken(v *request) (secret, error) {
	in := api.TokenCreate{Name: strings.TrimSpace(v.PostFormValue("name")), Grants: grantsOf(v.PostForm)}
	span, known := spans[v.PostFormValue("expires")]
	if !known {
		return secret{}, errs.New(errs.Invalid, "invalid expiry %q", errs.Clip(v.PostFormValue("expires"))).WithField("expires")
	}
	advice := "Store this token securely."
	if v.PostFormValue("scope") == api.ActionDeploy {
		in.Grants = grantsOf(url.Values{"role": {string(fsm.Deployer)}, "projects": {v.PostFormValue("deploys")}})
		in.Actions = []string{api.ActionDeploy}
		advice = "Store this token as the secret KONTIKI_TOKEN in your CI system."
	}
	in.TTL = fsm.Millis(span.Milliseconds())
	made, err := v.api.CreateToken(v.Context(), in)
	return secret{What: "Token " + made.Token.Name, Value: made.Secret, Until: made.Token.ExpiresAt, Back: "/people#tokens",
		Advice: advice}, err
}

func revokeToken(v *request) (string, error) {
	return "/people#tokens", v.api.RevokeToken(v.Context(), v.PathValue("id"))
}
