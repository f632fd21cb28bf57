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

func TestANodeThatDelaysTheReplacementOfTheCA(t *testing.T) {
	old, next := strings.Repeat("a", 64), strings.Repeat("b", 64)
	for name, c := range map[string]struct {
		atOnce   bool
		switched []string
		state    fsm.NodeState // of n2
		after    fsm.Time
		want     []string
	}{
		"in progress":       {true, []string{"n1"}, fsm.NodeReady, switchTimeout / 2, nil},
		"one node is late":  {true, []string{"n1"}, fsm.NodeReady, switchTimeout, []string{"n2"}},
		"no node switched":  {true, nil, fsm.NodeReady, switchTimeout, []string{"n1", "n2"}},
		"the node is down":  {true, []string{"n1"}, fsm.NodeAway, switchTimeout, nil},
		"all have switched": {true, []string{"n1", "n2"}, fsm.NodeReady, switchTimeout, nil},
		"regular rotation":  {false, nil, fsm.NodeReady, switchTimeout, nil},
	} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1"}, fsm.Node{ID: "n2", ClusterAddr: "127.0.0.1:2"})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level7}, fsm.SecretKey{Key: "k1"}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n2", State: c.state},
			fsm.AuthorityAdd{After: old, Fingerprint: next, Cert: []byte("cert"), Key: fsm.Sealed{Key: "k1", Box: []byte("box")}, AtOnce: c.atOnce})
		now := fsm.Now()
		for _, id := range c.switched {
			log.Must(t, fsm.NodeCertified{ID: id, Certificate: fsm.NodeCertificate{Authority: next, From: now, Until: now + day, Latest: next, LatestFrom: now, LatestUntil: now + day}})
		}
		var got []string
		for _, a := range (View{State: log.State(), Now: now + c.after}).trustAlerts() {
			got = append(got, a.Object)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: alerts for %q, want %q", name, got, c.want)
		}
	}
}
