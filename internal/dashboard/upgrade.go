package dashboard

import (
	"net/http"

	"kontiki/api"
)

// upgrade is the page that shows each node's version.
func upgrade(v *request) (view, error) {
	var up api.Upgrade
	if err := v.api.get("/api/cluster/upgrade", nil, &up); err != nil {
		return view{}, err
	}
	return view{name: "upgrade", title: "Upgrade", data: up}, nil
}

func finishUpgrade(v *request) (string, error) {
	return "/settings/upgrade", v.api.send(http.MethodPost, "/api/cluster/upgrade", nil, nil, nil)
}
