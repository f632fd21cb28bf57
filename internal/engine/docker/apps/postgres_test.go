package apps

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestCLibraryChangesWithTheDebianReleaseOnly(t *testing.T) {
	for osRelease, want := range map[string]string{
		"PRETTY_NAME=\"Debian GNU/Linux 12\"\nVERSION_ID=\"12\"\nID=debian\n": "debian 12",
		"VERSION_ID=\"13\"\nID=debian\nID_LIKE=other\n":                       "debian 13",
		"ID=alpine\nVERSION_ID=3.21.2\n":                                      "alpine",
		"":                                                                    "an unknown distribution",
	} {
		if got := cLibrary(osRelease); got != want {
			t.Errorf("%q: got %q, want %q", osRelease, got, want)
		}
	}
}

func TestDataDirectoryIsInTheInnermostVolume(t *testing.T) {
	img := imageWith(t, `{"Config": {"Env": ["PGDATA=/var/lib/postgresql/data"]}}`)
	for _, test := range []struct{ pgdata, paths, want string }{
		{"", "/var/lib/postgresql/data", "/var/lib/postgresql/data:"},
		{"", "/var/lib/postgresql /var/lib/postgresql/data", "/var/lib/postgresql/data:"},
		{"/var/lib/postgresql/18/docker", "/var/lib/postgresql", "/var/lib/postgresql:18/docker/"},
		{"/var/lib/postgresql/data2", "/var/lib/postgresql/data", ""},
		{"/var/lib/postgresql/data/../../x", "/var/lib/postgresql/data", ""},
	} {
		d := &fsm.Deployment{}
		for path := range strings.FieldsSeq(test.paths) {
			d.Spec.Container.Volumes = append(d.Spec.Container.Volumes, fsm.Volume{Name: path, Path: path})
		}
		volume, dir, err := dataDirectory(d, map[string]string{"PGDATA": test.pgdata}, img)
		if got := volume + ":" + dir; (err != nil) != (test.want == "") || err == nil && got != test.want {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
	}
}

func TestAVolumeOfTheImageMustNotCoverTheData(t *testing.T) {
	const parent, data = "/var/lib/postgresql", "/var/lib/postgresql/data"
	for _, test := range []struct {
		declared, pgdata, mount string
		refused                 bool
	}{
		{data, data, parent, true}, // version 17 with a tag such as 42
		{data + "/", data + "/pg", parent, true},
		{data, data, data, false},
		{data, parent + "/18/docker", parent, false},
		{parent, data, data, false}, // version 18 with the tag latest
		{parent, parent + "/18/docker", parent, false},
	} {
		d := &fsm.Deployment{}
		d.Spec.Container = fsm.Container{ImageVolumes: fsm.ImageVolumesFresh, Volumes: []fsm.Volume{{Name: "db-data", Path: test.mount}}}
		img := imageWith(t, `{"Config": {"Env": ["PGDATA=`+test.pgdata+`"], "Volumes": {"`+test.declared+`": {}}}}`)
		if err := checkNotCovered(d, nil, img); (err != nil) != test.refused {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestTheSupervisorGetsTheCommandThatTheEngineWouldRun(t *testing.T) {
	img := imageWith(t, `{"Config": {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["postgres"]}}`)
	for want, c := range map[string]fsm.Container{
		"docker-entrypoint.sh postgres": {},
		"docker-entrypoint.sh -c a=b":   {Command: []string{"-c", "a=b"}},
		"other":                         {Runtime: fsm.Runtime{Entrypoint: []string{"other"}}},
	} {
		if got := strings.Join(commandLine(&fsm.Deployment{Spec: fsm.Spec{Container: c}}, img), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
