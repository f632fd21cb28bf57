package fsm

import "testing"

func TestReplicasShareANodeOnlyIfTheyShareNoStorage(t *testing.T) {
	for name, c := range map[string]struct {
		project string
		mounts  []Mount
		want    bool
	}{
		"no mounts":            {"shop", nil, true},
		"read-only host path":  {"shop", []Mount{{Type: MountHost, Source: "/srv/data", Target: "/data", ReadOnly: true}}, true},
		"writable host path":   {"shop", []Mount{{Type: MountHost, Source: "/srv/data", Target: "/data"}}, false},
		"volume driver":        {"shop", []Mount{{Type: MountDriver, Target: "/data"}}, false},
		"pull request preview": {PreviewName("shop", 1), nil, false},
	} {
		d := Deployment{Project: c.project, Spec: DefaultSpec()}
		d.Spec.Replicas, d.Spec.Container.Runtime.Mounts = 4, c.mounts
		if got := d.CanShareNodes(); got != c.want {
			t.Errorf("%s: CanShareNodes is %v", name, got)
		}
	}
}
