package fsm

import (
	"strings"
	"testing"
)

func TestAnOptionThatHidesADatabaseIsADataChange(t *testing.T) {
	for _, tt := range []struct {
		image, live, next string
		refused           bool
	}{
		{"mysql:8", "--datadir=/data", "", true},
		{"mariadb", "", "--datadir /var/lib/mysql/data", true},
		{"mariadb", "", "mariadbd --datadir=/var/lib/mysql/ --max-connections=5", false},
		{"mongo:7", "mongod --dbpath /data/one", `sh -c "mongod --dbpath /data/two"`, true},
		{"redis:7", "", "redis-server --appendonly yes", true},
		{"redis:7", "--appendonly yes", "--dir /data --appendonly yes", false},
		{"redis:7", `--appendonly yes --save ""`, "", true},
		{"redis:7", `--save "" --appendonly yes`, "--save 60 1", true},
		{"redis:7", "--appendonly yes --save 60 1", "", false}, // it saves when it stops
		{"builder", "--dir /a", "--dir /b", false},
	} {
		workload := func(command string) *Deployment {
			d := &Deployment{Spec: DefaultSpec(), Source: Source{Type: SourceImage, Image: &Image{Reference: tt.image}}}
			d.Artifact = &Artifact{Kind: ArtifactImage, Image: &ImageRef{}}
			d.Spec.Container.Command, d.Spec.Container.Volumes = strings.Fields(command), []Volume{{Name: "data", Path: "/data"}}
			return d
		}
		if change := atLevel(t, Level9).state().DataChange(workload(tt.live), workload(tt.next)); (change != "") != tt.refused {
			t.Errorf("%+v: %q", tt, change)
		}
	}
}

func FuzzOption(f *testing.F) {
	f.Add("redis-server --dir=/data --dir")
	f.Fuzz(func(t *testing.T, command string) {
		if got := (Container{Command: []string{command, "--dir", "/last"}}).option("--dir", ""); got != "/last" {
			t.Errorf("the option is %q", got)
		}
	})
}

func TestAnOptionIsCheckedWhereverTheDataIsKept(t *testing.T) {
	data, host := Volume{Name: "data", Path: "/data"}, []Mount{{Type: MountHost, Source: "/srv/redis", Target: "/data"}}
	for _, tt := range []struct {
		live, next Container
		command    string
		refused    bool
	}{
		{Container{Runtime: Runtime{Mounts: host}}, Container{Runtime: Runtime{Mounts: host}}, "--appendonly yes", true},
		{Container{Volumes: []Volume{data}}, Container{Volumes: []Volume{data, {Name: "dumps", Path: "/dumps"}}}, "--appendonly yes", true},
		{Container{Volumes: []Volume{data, {Name: "dumps", Path: "/dumps"}}}, Container{Volumes: []Volume{data}}, "--dir /data/new", true},
		{Container{Volumes: []Volume{data}}, Container{Volumes: []Volume{data, {Name: "new", Path: "/new"}}}, "--dir /new", false},
		{Container{Volumes: []Volume{data}}, Container{Volumes: []Volume{{Name: "data", Path: "/redis"}}}, "--dir /redis", false},
		{Container{}, Container{}, "--appendonly yes", false},
	} {
		tt.next.Command = strings.Fields(tt.command)
		live := &Deployment{Spec: Spec{Container: tt.live}, Source: Source{Type: SourceImage, Image: &Image{Reference: "redis:7"}}}
		if change := databaseOptionChange(live, &Deployment{Spec: Spec{Container: tt.next}}); (change != "") != tt.refused {
			t.Errorf("%+v: %q", tt, change)
		}
	}
}
