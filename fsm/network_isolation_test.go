package fsm_test

import (
	"slices"
	"testing"

	"kontiki/fsm"
)

func TestIsolateProjects(t *testing.T) {
	l := networkCluster(t, 1)
	isolated := func(project string, spec fsm.Spec) bool {
		l.DeployImage(t, project, "n1", spec)
		return l.State().ActiveOf(l.State().Project(project)).OnProjectNetwork()
	}
	plain, shared, host := fsm.DefaultSpec(), fsm.DefaultSpec(), fsm.DefaultSpec()
	shared.Network.Shared, host.Container.Runtime.NetworkMode = true, "host"
	if isolated("old", plain) {
		t.Error("a project is isolated without the setting")
	}
	put := fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: l.State().Settings()}
	put.Settings.IsolateProjects = true
	l.Must(t, put)
	for i, step := range []struct {
		project string
		spec    fsm.Spec
		want    bool
	}{{"old", plain, false}, {"new", plain, true}, {"new", plain, true}, {"new", shared, false}, {"new", plain, true}} {
		if got := isolated(step.project, step.spec); got != step.want {
			t.Errorf("step %d: project %s is isolated: %v", i, step.project, got)
		}
	}
	if got := l.State().SharedBridgeProjects(); !slices.Equal(got, []string{"old"}) {
		t.Errorf("the projects on the shared bridge are %q", got)
	}
	if d := (&fsm.Deployment{Project: "new", Source: fsm.Source{Type: fsm.SourceImage}, Spec: host}); d.OnSharedBridge() || l.State().IsolatesByDefault(d) {
		t.Error("a container on the host network is on the shared bridge or the project network")
	}
}
