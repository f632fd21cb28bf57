package compose

import (
	"strings"
	"testing"
)

func TestAVariableCannotSelectAPromotedSecret(t *testing.T) {
	const service = "services:\n  web: {image: nginx, configs: [c]}\nconfigs:\n  c: {file: "
	o := Options{Project: "shop", Promoted: true, Variables: map[string]string{"CONF": "app.env",
		SourceFileVariable("app.env"): "TOKEN=of-staging", SourceFileVariable("app.conf"): "port 80"}}
	mustLoad(t, files{"compose.yaml": service + "app.conf}", "app.conf": ""}, o)
	selected := files{"compose.yaml": service + "'${CONF}'}", "app.env": ""}
	if _, err := Load(selected.tree(), o); err == nil || !strings.Contains(err.Error(), "of its own") {
		t.Errorf("got %v", err)
	}
	o.Promoted = false
	mustLoad(t, selected, o)
}
