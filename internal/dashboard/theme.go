package dashboard

import "net/http"

const cookieTheme = "kontiki-theme"

func theme(r *http.Request) string {
	if c, err := r.Cookie(cookieTheme); err == nil && (c.Value == "light" || c.Value == "dark") {
		return c.Value
	}
	return ""
}
