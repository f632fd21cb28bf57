package daemon

import (
	"archive/tar"
	"testing"

	"github.com/docker/docker/api/types/system"
)

func TestOwnersAreTranslatedOnlyWithUsernsRemap(t *testing.T) {
	const root = "/var/lib/docker/165536.296608"
	for name, c := range map[string]struct {
		option, dir string
		host, want  [2]int
	}{
		"no remapping":      {"name=cgroupns", root, [2]int{166536, 70000}, [2]int{166536, 70000}},
		"root":              {"name=userns", root, [2]int{165536, 296608}, [2]int{0, 0}},
		"user":              {"name=userns", root, [2]int{166536, 362143}, [2]int{1000, 65535}},
		"out of range":      {"name=userns", root, [2]int{1000, 362144}, [2]int{0, 0}},
		"unknown data root": {"name=userns", "/docker", [2]int{166536, 298608}, [2]int{0, 0}},
	} {
		m := idMapOf(system.Info{SecurityOptions: []string{"name=seccomp,profile=builtin", c.option}, DockerRootDir: c.dir})
		if uid, gid := m.Owner(&tar.Header{Uid: c.host[0], Gid: c.host[1]}); [2]int{uid, gid} != c.want {
			t.Errorf("%s: got %d:%d, want %v", name, uid, gid, c.want)
		}
	}
}
