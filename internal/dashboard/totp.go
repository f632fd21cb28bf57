package dashboard

import (
	"fmt"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/internal/auth"
)

// totpPages registers the pages and forms for managing two-factor authentication.
func (s *server) totpPages() {
	s.pages.HandleFunc("GET /two-factor", s.page(showTOTP))
	s.handleForm("POST /two-factor/enable", enableTOTP)
	s.handleForm("POST /two-factor/recovery-codes", regenerateRecoveryCodes)
	s.handleForm("POST /two-factor/disable", disableTOTP)
	s.handleForm("POST /people/{name}/reset-totp", resetTOTP)
}

// totpPage shows a new key, new recovery codes, or, if it is empty, the forms for an enabled second factor.
type totpPage struct {
	Secret string
	QRSize int
	QRPath string // SVG path of the dark modules
	Codes  []string
}

func totpView(p totpPage) *view {
	return &view{name: "totp", title: "Two-factor authentication", data: p}
}

func showTOTP(v *request) (view, error) {
	if v.layout.Me.TOTP {
		return *totpView(totpPage{}), nil
	}
	key, err := v.api.NewTOTPKey(v.Context())
	if err != nil {
		return view{}, err
	}
	rows, err := auth.QRCode(key.URL)
	if err != nil {
		return view{}, err
	}
	var path strings.Builder
	for y, row := range rows {
		for x, dark := range row {
			if dark {
				fmt.Fprintf(&path, "M%d %dh1v1h-1z", x, y)
			}
		}
	}
	return *totpView(totpPage{Secret: key.Secret, QRSize: len(rows), QRPath: path.String()}), nil
}

func enableTOTP(v *request) (string, error) {
	return v.showRecoveryCodes(v.api.EnableTOTP(v.Context(), api.TOTPEnable{Password: v.PostFormValue("password"), Secret: v.PostFormValue("secret"), Code: v.PostFormValue("code")}))
}

func regenerateRecoveryCodes(v *request) (string, error) {
	return v.showRecoveryCodes(v.api.RegenerateRecoveryCodes(v.Context(), totpConfirmOf(v)))
}

// showRecoveryCodes sends a request that returns recovery codes, and shows them in place of the form.
func (v *request) showRecoveryCodes(codes api.RecoveryCodes, err error) (string, error) {
	if err == nil {
		v.result = totpView(totpPage{Codes: codes.Codes})
	}
	return "", err
}

func disableTOTP(v *request) (string, error) {
	return "/people#me", v.api.DisableTOTP(v.Context(), totpConfirmOf(v))
}

func totpConfirmOf(v *request) api.TOTPConfirm {
	return api.TOTPConfirm{Password: v.PostFormValue("password"), Code: v.PostFormValue("code")}
}

func resetTOTP(v *request) (string, error) {
	return "/people/" + url.PathEscape(v.PathValue("name")), v.api.ResetTOTP(v.Context(), v.PathValue("name"))
}
