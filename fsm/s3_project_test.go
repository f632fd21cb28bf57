package fsm_test

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestS3Project(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec := fsm.DefaultSpec()
	l.DeployImage(t, "proxy", "n1", spec)
	spec.Container.Volumes, spec.Domains = []fsm.Volume{{Name: "data", Path: "/data"}}, []string{"store.example.org"}
	spec.Network.Private = true
	spec.Network.Ports = []fsm.PublishedPort{{Port: 9000, Target: 9000, Protocol: "tcp"}}
	l.DeployImage(t, "store", "n1", spec)
	l.SetSnapshotsTo(t, "s3://bucket")
	setEndpoint := func(endpoint string) {
		settings := l.State().Settings()
		settings.BackupEndpoint = endpoint
		l.Must(t, fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: settings})
	}
	for endpoint, want := range map[string]string{
		"https://store.example.org": "store", "http://store.kontiki.localhost:80": "store", "http://store.example.org:9000": "store",
		"http://store.example.org:9001": "", "http://10.0.0.1:9000": "store", "http://127.0.0.1:9000": "store",
		"http://10.0.0.2:9000": "", "http://10.0.0.1:9001": "", "https://s3.example.org": "", "http://proxy.kontiki.localhost": "",
	} {
		setEndpoint(endpoint)
		safe := l.State().SafeInS3(&fsm.VolumeSnapshot{Project: "shop", S3: "s3://bucket/shop"})
		if got := l.State().S3Project(); got != want || safe != (want == "") {
			t.Errorf("%s: got %q, want %q; its copies are safe: %t", endpoint, got, want, safe)
		}
	}
	if setEndpoint("https://s3.example.org"); l.State().SafeInS3(&fsm.VolumeSnapshot{Project: "shop", S3: "s3://bucket-2/shop"}) {
		t.Error("a copy in a former location is safe")
	}
	setEndpoint("https://store.example.org")
	if l.Must(t, fsm.ProjectStop{Project: "store"}); l.State().S3Project() != "" {
		t.Error("a stopped project serves the bucket")
	}
	setEndpoint("https://s3.example.org")
	if err := l.State().CheckNewDomains("proxy", []string{"s3.example.org"}, false); err == nil || !strings.Contains(err.Error(), "S3 endpoint") {
		t.Errorf("a user of one project claims the endpoint's host: %v", err)
	}
}
