package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// badSpecs lists invalid specs with the field that the error names.
var badSpecs = []struct {
	field  string
	change func(*Spec)
}{
	{"replicas", func(s *Spec) { s.Replicas = 1001 }},
	{"replicas", func(s *Spec) { s.Replicas = -2 }},
	{"health.path", func(s *Spec) { s.Health.Path = "x" }},
	{"health", func(s *Spec) { s.Health.Retries = 0 }},
	{"health", func(s *Spec) { s.Health.Retries = 1001 }},
	{"health", func(s *Spec) { s.Health.Interval = 0 }},
	{"health", func(s *Spec) { s.Health.Interval = Longest + 1 }},
	{"health", func(s *Spec) { s.Health.Timeout = Longest + 1 }},
	{"health", func(s *Spec) { s.Health.StartPeriod = Longest + 1 }},
	{"health.type", func(s *Spec) { s.Health.Type = "prayer" }},
	{"health.type", func(s *Spec) { s.Health.Command = []string{"true"} }},
	{"health.command", func(s *Spec) { s.Health.Type = HealthCommand }},
	{"health.command", func(s *Spec) { s.Health.Type, s.Health.Command = HealthCommand, []string{"a\x00"} }},
	{"health.command", func(s *Spec) { s.Health.Type, s.Health.Command = HealthCommand, []string{""} }},
	{"health.path", func(s *Spec) { s.Health.Type, s.Health.Path = HealthTCP, "/x" }},
	{"port", func(s *Spec) { s.Container.Port = -1 }},
	{"port", func(s *Spec) { s.Container.Port = 65536 }},
	{"command", func(s *Spec) { s.Container.Command = []string{"a", "\xff"} }},
	{"command", func(s *Spec) { s.Container.Command = []string{strings.Repeat("x", maxCommand)} }},
	{"stop_grace", func(s *Spec) { s.Container.StopGrace = -1 }},
	{"stop_grace", func(s *Spec) { s.Container.StopGrace = 3_600_001 }},
	{"rollback_window", func(s *Spec) { s.RollbackWindow = -1 }},
	{"rollback_window", func(s *Spec) { s.RollbackWindow = 86_400_001 }},
	{"resources.memory", func(s *Spec) { s.Container.Resources.Memory = 6<<20 - 1 }},
	{"resources.memory", func(s *Spec) { s.Container.Resources.Memory = -1 }},
	{"resources.milli_cpu", func(s *Spec) { s.Container.Resources.MilliCPU = 9 }},
	{"resources.pids", func(s *Spec) { s.Container.Resources.Pids = -1 }},
	{"volumes", volumeAt("/")},
	{"volumes", volumeAt("data")},
	{"volumes", volumeAt("")},
	{"volumes", volumeAt("/data/")},
	{"volumes", volumeAt("/data/../etc")},
	{"volumes", volumeAt("/proc")},
	{"volumes", volumeAt("/proc/1")},
	{"volumes", volumeAt("/sys/fs")},
	{"volumes", volumeAt("/dev/shm")},
	{"volumes", volumeAt("/da\x00ta")},
	{"volumes", func(s *Spec) { s.Container.Volumes = []Volume{{Name: "../x", Path: "/data"}} }},
	{"volumes", func(s *Spec) { s.Container.Volumes = []Volume{{Name: "a", Path: "/data"}, {Name: "b", Path: "/data"}} }},
	{"volumes", func(s *Spec) { s.Container.Volumes = make([]Volume, maxVolumes+1); s.Container.Overlap = true }},
	{"overlap", func(s *Spec) { volumeAt("/data")(s); s.Replicas = 2 }},
	{"overlap", func(s *Spec) { volumeAt("/data")(s); s.Replicas = ReplicasAll }},
	{"build.dockerfile", func(s *Spec) { s.Build.Dockerfile = "../Dockerfile" }},
	{"build.dockerfile", func(s *Spec) { s.Build.Dockerfile = "/Dockerfile" }},
	{"build.dockerfile", func(s *Spec) { s.Build.Dockerfile = "." }},
	{"build.output", func(s *Spec) { s.Build.Output = "a/../../b" }},
	{"build.output", func(s *Spec) { s.Build.Output = "./dist" }},
	{"build.target", func(s *Spec) { s.Build.Target = "-x" }},
	{"build.target", func(s *Spec) { s.Build.Target = "a\nb" }},
	{"build.args", func(s *Spec) { s.Build.Args = map[string]string{"A-B": ""} }},
	{"build.args", func(s *Spec) { s.Build.Args = map[string]string{"A": "\x00"} }},
	{"build.args", func(s *Spec) { s.Build.Args = map[string]string{"A": strings.Repeat("x", maxEnvBox+1)} }},
	{"build.args", func(s *Spec) { s.Build.Args = manyOf(maxBuildArgs+1, "x") }},
	{"env", func(s *Spec) { s.Env = map[string]Sealed{"1A": box("x")} }},
	{"env", func(s *Spec) { s.Env = map[string]Sealed{"": box("x")} }},
	{"env", func(s *Spec) { s.Env = map[string]Sealed{"A=B": box("x")} }},
	{"env", func(s *Spec) { s.Env = map[string]Sealed{"A": {Key: "k1", Box: make([]byte, maxEnvBox+1)}} }},
	{"env", func(s *Spec) { s.Env = manyOf(5, Sealed{Key: "k1", Box: make([]byte, maxEnvBox)}) }},
	{"env", func(s *Spec) { s.Env = manyOf(maxEnv+1, box("x")) }},
	{"domains", func(s *Spec) { s.Domains = []string{"UPPER.org"} }},
	{"domains", func(s *Spec) { s.Domains = make([]string, 101) }},
}

func volumeAt(path string) func(*Spec) {
	return func(s *Spec) { s.Container.Volumes = []Volume{{Name: "data", Path: path}} }
}

func manyOf[T any](n int, v T) map[string]T {
	out := map[string]T{}
	for i := range n {
		out[fmt.Sprintf("V%d", i)] = v
	}
	return out
}

func TestSpecValidate(t *testing.T) {
	for _, c := range badSpecs {
		s := DefaultSpec()
		c.change(&s)
		err := errs.From(s.Validate())
		if err == nil || err.Code != errs.Invalid || err.Field != c.field || err.Hint == "" || strings.Contains(err.Message, "%!") {
			t.Errorf("%+v gives %v, want the field %s", s, err, c.field)
		}
	}
	full := DefaultSpec()
	full.Env, full.Domains, full.RollbackWindow = map[string]Sealed{"_A1": box("x")}, []string{"a.org"}, 86_400_000
	full.Health.Type, full.Health.Command = HealthCommand, []string{"sh", "-c", "true\ntrue"}
	full.Container = Container{Port: 65535, Command: []string{"app", ""}, StopGrace: 3_600_000, Volumes: []Volume{{Name: "data", Path: "/procfs"}},
		Resources: Resources{Memory: 6 << 20, MilliCPU: 10, Pids: 1}}
	full.Build = Build{Dockerfile: "deploy/Dockerfile", Target: "release", Args: map[string]string{"V": "ü"}, Output: "."}
	for _, s := range []Spec{DefaultSpec(), full} {
		if err := s.Validate(); err != nil {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

// Unencrypted values cannot come from a valid request, and must not enter the log.
func TestUnsealedValuesAreRefused(t *testing.T) {
	for _, v := range []Sealed{{}, {Key: "k1"}, {Box: []byte("x")}, {Key: "../k", Box: []byte("x")}} {
		s := DefaultSpec()
		s.Env = map[string]Sealed{"A": v}
		if err := s.Validate(); errs.CodeOf(err) != errs.BadCommand {
			t.Errorf("%+v gives %v", v, err)
		}
	}
}

// The error names the same invalid value regardless of map order.
func TestTheSameErrorEveryTime(t *testing.T) {
	s := DefaultSpec()
	s.Env = manyOf(50, Sealed{Key: "k1", Box: make([]byte, maxEnvBox+1)})
	first := s.Validate().Error()
	for range 20 {
		if again := s.Validate().Error(); again != first {
			t.Fatalf("%q and %q", first, again)
		}
	}
}

// Stored specs are sorted, and the caller's spec is not modified.
func TestSpecsAreSorted(t *testing.T) {
	s := DefaultSpec()
	s.Container.Volumes = []Volume{{Name: "b", Path: "/b"}, {Name: "a", Path: "/a"}}
	s.Domains = []string{"b.org", "a.org", "b.org"}
	got := s.sorted()
	if got.Container.Volumes[0].Path != "/a" || !slices.Equal(got.Domains, []string{"a.org", "b.org"}) || s.Domains[0] != "b.org" || s.Container.Volumes[0].Name != "b" {
		t.Errorf("%+v of %+v", got, s)
	}
}
