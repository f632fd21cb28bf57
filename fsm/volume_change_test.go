package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestTheHintForADroppedVolumeKeepsTheData(t *testing.T) {
	for want, change := range map[string]func(*Spec){
		"add `VOLUME /app/storage` to the Dockerfile. Otherwise add a volume": func(*Spec) {},
		"Either keep its image":               func(s *Spec) { s.Container.Volumes = []Volume{{Name: "storage", Path: "/rails/storage"}} },
		"import`. Then deploy again, because": func(s *Spec) { s.Container.Release = []ReleaseCommand{{Command: []string{"migrate"}}} },
	} {
		m := atLevel(t, Level9)
		m.until(m.keeping(imageOfShop(1), "/app/storage").ID, PhaseActive)
		next := m.keeping(imageOfShop(2, change))
		if err := m.state().CheckVolumeChange(next); err == nil || !strings.Contains(errs.From(err).Hint, want) {
			t.Errorf("got %+v, want a hint with %q", errs.From(err), want)
		}
	}
}
