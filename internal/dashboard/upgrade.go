package dashboard

// upgrade is the page that shows each node's version.
func upgrade(v *request) (view, error) {
	up, err := v.api.Upgrade(v.Context())
	if err != nil {
		return view{}, err
	}
	return view{name: "upgrade", title: "Upgrade", data: up}, nil
}

func finishUpgrade(v *request) (string, error) {
	return "/settings/upgrade", errOf(v.api.FinishUpgrade(v.Context()))
}
