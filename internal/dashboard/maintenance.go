package dashboard

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
)

// beginMaintenance enables maintenance mode and shows the bypass link. The pass is derived from the form's secret
// idempotency key, so resubmitting the form yields the same pass.
func beginMaintenance(v *visit) (string, error) {
	if len(v.PostForm.Get("once")) < minOnce {
		return "", errs.New(errs.Invalid, "the form is incomplete").WithHint("reload the page")
	}
	made := sha256.Sum256([]byte("pass " + v.ask.once))
	pass := hex.EncodeToString(made[:16])
	sum := sha256.Sum256([]byte(pass))
	in := api.MaintenanceSet{Page: v.PostForm.Get("page"), Pass: hex.EncodeToString(sum[:])}
	if err := v.ask.send(http.MethodPut, projectPath(v)+"/maintenance", nil, in, nil); err != nil {
		return "", err
	}
	return "", v.redisplay(func(p *projectPage) { p.Pass = p.Hosts[0].URL + "?" + url.Values{"kontiki-pass": {pass}}.Encode() })
}

// minOnce is the minimum length at which the key cannot be guessed.
const minOnce = 20

func endMaintenance(v *visit) (string, error) {
	return pageOf(v), v.ask.send(http.MethodDelete, projectPath(v)+"/maintenance", nil, nil, nil)
}
