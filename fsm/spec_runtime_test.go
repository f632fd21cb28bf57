package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestInvalidRuntimeOptions(t *testing.T) {
	good := Runtime{Entrypoint: []string{"/app"}, User: "app:app", Init: true, ReadOnly: true, Tmpfs: []string{"/tmp", "/run/app"}, ShmSize: 64 << 20,
		Ulimits: map[string]Ulimit{"nofile": {1024, 2048}, "core": {-1, -1}, "nproc": {5, -1}}}
	if err := good.validate(); err != nil {
		t.Errorf("a good one: %v", err)
	}
	for field, r := range map[string]Runtime{
		"user": {User: "a b"}, "shm_size": {ShmSize: 1}, "tmpfs": {Tmpfs: []string{"/proc/x"}}, "entrypoint": {Entrypoint: []string{""}},
		"ulimits": {Ulimits: map[string]Ulimit{"nofile": {2, 1}}},
	} {
		if err := r.validate(); errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
	for name, u := range map[string]Ulimit{"memory": {1, 1}, "nofile": {-1, 5}, "cpu": {-2, 1}} {
		if err := (Runtime{Ulimits: map[string]Ulimit{name: u}}).validate(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s %v: %v", name, u, err)
		}
	}
}

// Below Level3, a spec's runtime options are dropped, because versions at that level ignore unknown fields.
func TestRuntimeOptionsRequireTheirLevel(t *testing.T) {
	m := three(t)
	b := creation(1, "blog")
	b.Spec.Container.Runtime.User = "app"
	b.Spec.Health.Host = "app.example.org"
	if n := NewCommand(b, "alice").Needs; n != Level3 {
		t.Errorf("it needs level %d", n)
	}
	m.ok(b)
	if d := m.state().Deployment(b.ID); d.Spec.Container.Runtime.User != "" || d.Spec.Health.Host != "" {
		t.Errorf("below it the spec is %+v", d.Spec)
	}
}

// If a volume and a tmpfs share a path, the engine keeps the data only in memory. Earlier levels still accept what they
// accepted before.
func TestAVolumeIsNotKeptInMemory(t *testing.T) {
	spec := DefaultSpec()
	spec.Container.Volumes = []Volume{{Name: "data", Path: "/data"}}
	spec.Container.Runtime.Tmpfs = []string{"/tmp", "/data"}
	if err := spec.validateAt(Level3); err != nil {
		t.Errorf("below level 4: %v", err)
	}
	if err := spec.Validate(); errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != "tmpfs" {
		t.Errorf("at level 4: %v", err)
	}
}
