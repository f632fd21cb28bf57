package monitor

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestExpiringCAs(t *testing.T) {
	has := func(latest string, from, until fsm.Time) fsm.NodeCertificate { // in days
		return fsm.NodeCertificate{Authority: strings.Repeat("a", 64), From: 0, Until: 1000, Latest: strings.Repeat(latest, 64), LatestFrom: from, LatestUntil: until}
	}
	old, both := has("a", 0, 1000), has("b", 700, 1700)
	for name, c := range map[string]struct {
		now    fsm.Time
		n1, n2 fsm.NodeCertificate
		want   []string
	}{
		"young":                         {500, old, old, nil},
		"due, and nobody is late yet":   {700, old, old, nil},
		"not replaced":                  {800, old, old, []string{"warning authority_ends"}},
		"not replaced, and soon ends":   {960, old, old, []string{"critical authority_ends"}},
		"replaced":                      {900, both, both, nil},
		"one was down":                  {900, both, old, []string{"warning node_certificate_ends n2"}},
		"about to be replaced":          {999, both, both, nil},
		"replaced, and not used at end": {1000, both, both, []string{"critical node_certificate_ends n1", "critical node_certificate_ends n2"}},
		"nobody has told":               {900, fsm.NodeCertificate{}, fsm.NodeCertificate{}, nil},
	} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1"}, fsm.Node{ID: "n2", ClusterAddr: "127.0.0.1:2"})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level7})
		began := fsm.Now() - c.now*day
		for id, has := range map[string]fsm.NodeCertificate{"n1": c.n1, "n2": c.n2} {
			if has.Latest == "" {
				continue
			}
			for _, at := range []*fsm.Time{&has.From, &has.Until, &has.LatestFrom, &has.LatestUntil} {
				*at = began + *at*day
			}
			log.Must(t, fsm.NodeCertified{ID: id, Certificate: has})
		}
		var got []string
		for _, a := range (View{State: log.State(), Now: fsm.Now()}).trustAlerts() {
			text := a.Severity + " " + a.Kind
			if a.Object != "" {
				text += " " + a.Object
			}
			got = append(got, text)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
