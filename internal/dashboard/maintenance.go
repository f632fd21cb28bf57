package dashboard

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
)

// beginMaintenance enables maintenance mode and shows the bypass link. The bypass token is derived from the form's
// secret idempotency key, so resubmitting the form yields the same token.
func beginMaintenance(v *request) (string, error) {
	if len(v.PostForm.Get("once")) < minKeyLength {
		return "", errs.New(errs.Invalid, "the form is incomplete").WithHint("reload the page")
	}
	made := sha256.Sum256([]byte("pass " + v.api.idempotencyKey))
	pass := hex.EncodeToString(made[:16])
	sum := sha256.Sum256([]byte(pass))
	in := api.MaintenanceSet{Page: v.PostForm.Get("page"), Pass: hex.EncodeToString(sum[:])}
	if _, err := v.api.BeginMaintenance(v.Context(), v.project(), in); err != nil {
		return "", err
	}
	return "", v.redisplay(func(p *projectPage) { p.Pass = p.Hosts[0].URL + "?" + url.Values{"kontiki-pass": {pass}}.Encode() })
}

// minKeyLength is the minimum length at which an idempotency key cannot be guessed.
const minKeyLength = 20

func endMaintenance(v *request) (string, error) {
	return projectURL(v), v.api.EndMaintenance(v.Context(), v.project())
}
