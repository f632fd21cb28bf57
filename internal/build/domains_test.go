package build

import (
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestDomainsOfAProjectFile(t *testing.T) {
	for name, tt := range map[string]struct {
		level                fsm.Level
		domain               string
		clusterWide, refused bool
	}{
		"an address":                      {fsm.Level8, "10.0.0.1", false, true},
		"an address, at level 7":          {fsm.Level7, "10.0.0.1", false, true},
		"an address, with a cluster role": {fsm.Level8, "10.0.0.1", true, false},
		"an address that the project has": {fsm.Level8, "10.0.0.2", false, false},
		"another project's customer":      {fsm.Level7, "customer.example.net", false, true},
	} {
		d := uploadOf(t, "", &api.Spec{})
		d.Project, d.Actor, d.ClusterWide = "shop", "token:ci", tt.clusterWide
		l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"})
		l.Must(t, fsm.ClusterLevel{Level: tt.level}, fsm.ProjectCreate{Name: "shop", Domains: []string{"10.0.0.2"}},
			fsm.ProjectCreate{Name: "blog"}, fsm.CertificateVouch{Host: "customer.example.net", Project: "blog"})
		tree := treeOf(t, map[string]string{"index.html": "hello", "kontiki.yaml": "domains: [" + tt.domain + "]"})
		if _, err := (Sources{state: l.State}).Inspect(t.Context(), tree, d); (err != nil) != tt.refused || err != nil && errs.CodeOf(err) != errs.Exists {
			t.Errorf("%s: %v", name, err)
		}
	}
}
