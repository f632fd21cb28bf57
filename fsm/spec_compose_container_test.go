package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestInvalidComposeSettings(t *testing.T) {
	mount := func(m Mount) Compose { return Compose{Mounts: []Mount{m}} }
	for name, c := range map[string]Compose{
		"relative working directory": {WorkingDir: "app"},
		"host sysctl":                {Sysctls: map[string]string{"vm.max_map_count": "1"}},
		"proxy ARP":                  {Sysctls: map[string]string{"net.ipv4.conf.eth0.proxy_arp_pvlan": "1"}},
		"ownership label":            {Labels: map[string]string{"kontiki.project": "other"}},
		"prefixed capability":        {CapAdd: []string{"CAP_SYS_ADMIN"}},
		"seccomp profile":            {SecurityOpt: []string{"seccomp={}"}},
		"host entry":                 {ExtraHosts: []string{"db:10.0.0.1\n10.0.0.2 other"}},
		"restart policy":             {Restart: "sometimes"},
		"unknown mount type":         mount(Mount{Type: "image", Source: "a", Target: "/a"}),
		"tree mount without files":   mount(Mount{Type: MountTree, Source: "a", Target: "/a"}),
		"tree mount of the parent":   {Files: digest("a"), Mounts: []Mount{{Type: MountTree, Source: "..", Target: "/a"}}},
		"unclean host path":          mount(Mount{Type: MountHost, Source: "/srv/../etc", Target: "/a"}),
		"missing variable":           mount(Mount{Type: MountVariable, Source: "A", Target: "/a"}),
		"bind option of a tmpfs":     mount(Mount{Type: MountTmpfs, Target: "/a", Options: map[string]string{"bind": ""}}),
		"mount in /proc":             mount(Mount{Type: MountTmpfs, Target: "/proc/sys"}),
		"duplicate target":           {Mounts: []Mount{{Type: MountTmpfs, Target: "/a"}, {Type: MountTmpfs, Target: "/a"}}},
	} {
		spec := DefaultSpec()
		spec.Container.Compose = &c
		if err := spec.Validate(); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestExpandPrivate(t *testing.T) {
	env := map[string]string{"KONTIKI_VAR_A": "${KONTIKI_VAR_B}", "KONTIKI_VAR_B": "$1", "HOME": "/root"}
	if got := ExpandPrivate("${KONTIKI_VAR_A} -p${KONTIKI_VAR_B} ${KONTIKI_VAR_C} ${HOME}", env); got != "${KONTIKI_VAR_B} -p$1 ${KONTIKI_VAR_C} ${HOME}" {
		t.Error(got)
	}
}

func FuzzExpandPrivate(f *testing.F) {
	f.Add("a ${KONTIKI_VAR_A} ${")
	f.Fuzz(func(t *testing.T, text string) {
		if got := ExpandPrivate(text, map[string]string{"KONTIKI_VAR_A": "${KONTIKI_VAR_A}"}); got != text {
			t.Errorf("%q became %q", text, got)
		}
	})
}
