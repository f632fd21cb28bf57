package fsm_test

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func passthroughCluster(t *testing.T) *fsmtest.Log {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1.example.org:7401", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	return l
}

func TestPassthroughIsRefused(t *testing.T) {
	proxy := fsmtest.PassthroughService("tls.example.org")
	second, hostNetwork := proxy, proxy
	second.Name, second.Routes, hostNetwork.Spec.Network.Private = "second", nil, false
	for want, c := range map[string]struct {
		access   fsm.Access
		services []fsm.Service
	}{
		"access rules":                    {fsm.Access{Networks: []string{"192.0.2.0/24"}}, []fsm.Service{proxy}},
		"reserved by the cluster":         {services: []fsm.Service{fsmtest.PassthroughService("n1.example.org")}},
		"already has a passthrough route": {services: []fsm.Service{proxy, second}},
		"on the project network":          {services: []fsm.Service{hostNetwork}},
	} {
		l, id, spec := passthroughCluster(t), fsm.NewID(), fsm.DefaultSpec()
		spec.Edge.Access = c.access
		l.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec,
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}, Nodes: []string{"n1"}},
			fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		for d := l.State().Deployment(id); d.Status == fsm.StatusRunning && !d.IsParent(); d = l.State().Deployment(id) {
			l.Must(t, fsmtest.ServiceReports(d, c.services)[0])
		}
		if f := l.State().Deployment(id).Failure; f == nil || !strings.Contains(f.Message, want) {
			t.Errorf("the failure is %+v, want %q", f, want)
		}
	}
}

func TestPassthroughAppliesOnlyToTheProjectsOwnHosts(t *testing.T) {
	l, spec := passthroughCluster(t), fsm.DefaultSpec()
	spec.Domains = []string{"other.example.org"}
	l.DeployServices(t, "other", "n1", spec, fsmtest.Service("web", "1", fsm.Route{}))
	l.DeployServices(t, "claimant", "n1", fsm.DefaultSpec(), fsmtest.PassthroughService("other.example.org"))
	l.DeployPassthrough(t, "shop", "n1", spec, "tls.example.org")
	if s := l.State(); s.PassthroughOwner("other.example.org") != nil || s.PassthroughOwner("tls.example.org") != s.Project("shop") {
		t.Error("a host has the wrong owner")
	}
	wanted := map[string]bool{}
	for w := range l.State().WantedCertificates() {
		wanted[w.Name] = true
	}
	if wanted["tls.example.org"] || !wanted["other.example.org"] {
		t.Errorf("certificates are ordered for %v", wanted)
	}
	settings := l.State().Settings()
	settings.PublicAddresses = []string{"tls.example.org"}
	l.Must(t, fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: settings})
	if l.State().PassthroughOwner("tls.example.org") != nil {
		t.Error("a host that became reserved is passed through")
	}
}
