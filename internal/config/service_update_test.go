package config_test

import (
	"reflect"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
)

func editableSpec() fsm.Spec {
	s := fsm.DefaultSpec()
	s.Replicas, s.Container.Port, s.Container.Resources = 3, 8080, fsm.Resources{Memory: 1536 << 20, MilliCPU: 1250, Pids: 100}
	s.Container.Volumes = []fsm.Volume{{Name: "a", Path: "/a"}, {Name: "b", Path: "/b c", ReadOnly: true}}
	s.Health = fsm.Health{Type: fsm.HealthCommand, Command: []string{"sh", "-c", "true && true"}, Interval: 1500, Timeout: 90_000, Retries: 7, StartPeriod: 5000}
	return s
}

func TestServiceSettingsRoundTrip(t *testing.T) {
	want := editableSpec()
	if u, err := config.ParseServiceUpdate(want, config.ServiceSettings(want)); err != nil || !reflect.DeepEqual(u, fsm.ServiceUpdate{}) {
		t.Errorf("unchanged settings: %+v, %v", u, err)
	}
	u, err := config.ParseServiceUpdate(fsm.DefaultSpec(), config.ServiceSettings(want))
	if err != nil {
		t.Fatal(err)
	}
	got := u.Over(fsm.DefaultSpec())
	if got.Replicas = *u.Replicas; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	u, err = config.ParseServiceUpdate(want, map[string]string{"resources.memory": "", "volumes": ""})
	if err != nil || *u.Resources != (fsm.Resources{MilliCPU: 1250, Pids: 100}) || u.Volumes == nil || u.Health != nil {
		t.Errorf("cleared settings: %+v, %v", u, err)
	}
}

func FuzzParseServiceUpdate(f *testing.F) {
	for _, text := range []string{"", "1", "-1", "all", "1.5GiB", `["a"`, "a:/b\r\n\nc", "10s"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for key := range config.ServiceSettings(editableSpec()) {
			_, err := config.ParseServiceUpdate(editableSpec(), map[string]string{key: text})
			if err != nil && (errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != key) {
				t.Errorf("%s: %+v", key, err)
			}
		}
	})
}
