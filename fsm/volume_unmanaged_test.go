package fsm

import "testing"

func TestDataChange(t *testing.T) {
	const at = "/var/lib/data"
	workload := func(replicas Replicas, mounts ...Mount) *Deployment {
		d := &Deployment{Spec: DefaultSpec()}
		d.Artifact = &Artifact{Kind: ArtifactImage, Image: &ImageRef{Declares: Declared([]string{at})}}
		d.Spec.Replicas, d.Spec.Container.Compose = replicas, &Compose{Mounts: mounts}
		c := d.newChild(Service{Name: "db", Spec: d.Spec})
		c.Artifact = d.Artifact
		return c.Keeping()
	}
	host := func(source string) Mount { return Mount{Type: MountHost, Source: source, Target: at} }
	driver := func(name, size string) Mount {
		return Mount{Type: MountDriver, Source: "data", Target: at, Driver: name, Options: map[string]string{"size": size}}
	}
	readOnly := Mount{Type: MountHost, Source: "/srv/a", Target: at, ReadOnly: true}
	fresh, declared := workload(1), workload(1)
	declared.Spec.Container.Volumes = []Volume{{Name: "data", Path: at}}
	fresh.Spec.Container.ImageVolumes = ImageVolumesFresh
	old, now := atLevel(t, Level8).state(), atLevel(t, Level9).state()
	for name, tt := range map[string]struct {
		live, next *Deployment
		refused    bool
	}{
		"a host path is kept":              {workload(1, host("/srv/a")), workload(1, host("/srv/a")), false},
		"another host path":                {workload(1, host("/srv/a")), workload(1, host("/srv/b")), false},
		"a host path becomes a volume":     {workload(1, host("/srv/a")), workload(1), true},
		"a read-only one does":             {workload(1, readOnly), workload(1), true},
		"a volume becomes a read-only one": {declared, workload(1, readOnly), true},
		"a volume becomes a host path":     {declared, workload(1, host("/srv/a")), true},
		"a driver volume becomes a volume": {workload(1, driver("", "1")), workload(1), true},
		"options of the local driver":      {workload(1, driver("", "1")), workload(1, driver("", "2")), false},
		"a plugin's volume is kept":        {workload(1, driver("disk", "1")), workload(1, driver("disk", "1")), false},
		"options of a plugin":              {workload(1, driver("disk", "1")), workload(1, driver("disk", "2")), true},
		"more replicas":                    {workload(1), workload(2), true},
		"fresh volumes":                    {workload(1), fresh, false},
		"several replicas already":         {workload(2), workload(3), false},
	} {
		if change := now.DataChange(tt.live, tt.next); (change != "") != tt.refused {
			t.Errorf("%s: %q", name, change)
		}
		if change := old.DataChange(tt.live, tt.next); change != "" {
			t.Errorf("%s, at level 8: %q", name, change)
		}
	}
}

func TestAHostPathForDumpsIsNotADatabasesData(t *testing.T) {
	const data = "/var/lib/postgresql/data"
	for _, tt := range []struct {
		hostPath string
		volumes  []Volume
		want     bool
	}{
		{"/dumps", []Volume{{Name: "data", Path: data}}, false},
		{data, []Volume{{Name: "dumps", Path: "/dumps"}}, true},
		{"/custom", nil, true},
		{"/custom", []Volume{{Name: "dumps", Path: "/dumps"}}, true},
		{data + "/pgdata", []Volume{{Name: "data", Path: data}}, true},
	} {
		d := &Deployment{Spec: DefaultSpec(), Source: Source{Type: SourceImage, Image: &Image{Reference: "postgres:17"}}}
		d.Artifact = &Artifact{Kind: ArtifactImage, Image: &ImageRef{Declares: Declared([]string{data})}}
		d.Spec.Container.Volumes, d.Spec.Container.Compose = tt.volumes, &Compose{Mounts: []Mount{{Type: MountHost, Source: "/srv/pg", Target: tt.hostPath}}}
		if d.HasUnmanagedData() != tt.want {
			t.Errorf("%+v: got %t", tt, !tt.want)
		}
	}
}

func TestMountsDataOf(t *testing.T) {
	mounting := func(mounts ...Mount) *Deployment {
		d := &Deployment{Spec: DefaultSpec()}
		d.Artifact = &Artifact{Kind: ArtifactImage, Image: &ImageRef{Declares: Declared([]string{"/data"})}}
		d.Spec.Container.Compose = &Compose{Mounts: mounts}
		return d
	}
	owner := mounting(Mount{Type: MountHost, Source: "/srv/app", Target: "/data"}, Mount{Type: MountHost, Source: "/etc/localtime", Target: "/etc/localtime"})
	for source, want := range map[string]bool{"/srv/app": true, "/srv/app/db": true, "/srv": true, "/": true, "/srv/apple": false, "/etc/localtime": false} {
		if got := mounting(Mount{Type: MountHost, Source: source, Target: "/in", ReadOnly: true}).MountsDataOf(owner); got != want {
			t.Errorf("a mount of %s has the data: %t", source, got)
		}
	}
	owner = mounting(Mount{Type: MountHost, Source: "/", Target: "/data"})
	for _, source := range []string{"/etc/localtime", "/var/run/docker.sock"} {
		if mounting(Mount{Type: MountHost, Source: source, Target: source}).MountsDataOf(owner) {
			t.Errorf("%s counts as data in /", source)
		}
	}
}
