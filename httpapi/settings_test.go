package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/httpapi/internal/rest"
)

// meeting is a replica whose first proposal waits until another node has made one from the same state.
type meeting struct {
	rest.Replica
	first sync.Once
	all   *sync.WaitGroup
}

func (m *meeting) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	m.first.Do(func() { m.all.Done(); m.all.Wait() })
	return m.Replica.Propose(ctx, cmd)
}

// If two nodes read the same settings and each changes a different one, both changes are kept.
func TestConcurrentSettingsAreNotLost(t *testing.T) {
	const nodes = 2
	var all sync.WaitGroup
	all.Add(nodes)
	g := newGroup(t, nodes, func(d *httpapi.Deps) { d.Replica = &meeting{Replica: d.Replica, all: &all} })
	changes := []map[string]any{{"keep": 9}, {"builds": 3, "deadlines": map[string]string{"building": "2m"}}}
	answers := make([]fsm.Settings, nodes)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	for i := range nodes {
		c := g.client(t, adminSecret, i)
		wg.Go(func() {
			var err error
			if answers[i], err = c.UpdateSettings(ctx, changes[i]); err != nil {
				t.Errorf("node %d: %v", i, err)
			}
		})
	}
	wg.Wait()
	s := g.replicas[0].State().Settings()
	if s.Keep != 9 || s.Builds != 3 || s.Deadlines[fsm.PhaseBuilding] != 120_000 || s.Deadlines[fsm.PhaseHealthCheck] != 300_000 {
		t.Errorf("settings are %+v", s)
	}
	if answers[0].Keep != 9 || answers[1].Builds != 3 {
		t.Errorf("the answers are %+v", answers)
	}
}

// A change that loses a race is retried with the same idempotency key, and repeating the request returns the same
// response.
func TestSettingsReplayAfterConflict(t *testing.T) {
	var once sync.Once
	var g *group
	g = newGroup(t, 1, func(d *httpapi.Deps) {
		d.Replica = &before{Replica: d.Replica, do: func() {
			once.Do(func() {
				s := fsm.DefaultSettings()
				s.Keep = 9
				g.must(t, fsm.SettingsPut{From: 1, Settings: s})
			})
		}}
	})
	patch := func() (string, bool) {
		res := g.ask(t, "PATCH", "/api/cluster/settings", `{"builds":3}`, api.HeaderKey, "key")
		if res.StatusCode != 200 {
			t.Fatal(res.Status, read(t, res))
		}
		return read(t, res), res.Header.Get(api.HeaderReplayed) == "true"
	}
	first, replayed := patch()
	if replayed || !strings.Contains(first, `"builds":3`) || !strings.Contains(first, `"keep":9`) {
		t.Errorf("replayed %v: %s", replayed, first)
	}
	c := g.replicas[0].State().Cluster()
	later := c.Settings
	later.Builds = 5
	g.must(t, fsm.SettingsPut{From: c.ModifyIndex, Settings: later})
	again, replayed := patch()
	if !replayed || again != first {
		t.Errorf("replayed %v: %s, the first time %s", replayed, again, first)
	}
	if got := g.replicas[0].State().Settings().Builds; got != 5 {
		t.Errorf("the repetition took effect: builds is %d", got)
	}
}

// before is a replica that calls do before every proposal.
type before struct {
	rest.Replica
	do func()
}

func (b *before) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	b.do()
	return b.Replica.Propose(ctx, cmd)
}

// A change that always loses the race is eventually refused instead of retried forever.
func TestSettingsConflictForEver(t *testing.T) {
	var g *group
	rival := 0
	g = newGroup(t, 1, func(d *httpapi.Deps) {
		d.Replica = &before{Replica: d.Replica, do: func() {
			rival++
			c := g.replicas[0].State().Cluster()
			s := c.Settings
			s.Keep = rival
			g.must(t, fsm.SettingsPut{From: c.ModifyIndex, Settings: s})
		}}
	})
	res := g.ask(t, "PATCH", "/api/cluster/settings", `{"builds":3}`)
	if body := read(t, res); res.StatusCode != 409 || !strings.Contains(body, `"conflict"`) {
		t.Error(fmt.Sprint(res.Status), body)
	}
}

// Each phase can have its own limit. Setting one does not modify the committed settings in place.
func TestStuckPhasesAreSet(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	for _, phase := range []fsm.Phase{fsm.PhaseBuilding, fsm.PhaseHealthCheck} {
		before := g.replicas[0].State().Settings().StuckPhases
		had := len(before)
		if _, err := c.UpdateSettings(t.Context(), map[string]any{"stuck_phases": map[string]string{string(phase): "20m"}}); err != nil {
			t.Fatal(err)
		}
		if len(before) != had {
			t.Error("the settings of an earlier entry have changed")
		}
	}
	now, err := c.Settings(t.Context())
	if err != nil || now.StuckPhases[fsm.PhaseBuilding] != 1_200_000 || now.StuckPhases[fsm.PhaseHealthCheck] != 1_200_000 {
		t.Errorf("%v, %v", now.StuckPhases, err)
	}
	before := g.replicas[0].State().Settings()
	now, err = c.UpdateSettings(t.Context(), map[string]any{"stuck_phases": map[string]any{"building": nil, "copying_files": nil}, "deadlines": map[string]any{"building": nil}, "keep": 7})
	if _, set := now.StuckPhases[fsm.PhaseBuilding]; err != nil || set || now.StuckPhases[fsm.PhaseHealthCheck] != 1_200_000 || now.Keep != 7 {
		t.Errorf("unset, it is %+v, %v", now, err)
	}
	if _, set := now.Deadlines[fsm.PhaseBuilding]; set || now.Deadlines[fsm.PhaseCopyingFiles] == 0 || before.Deadlines[fsm.PhaseBuilding] == 0 {
		t.Errorf("the deadlines are %v, and were %v", now.Deadlines, before.Deadlines)
	}
	_, err = c.UpdateSettings(t.Context(), map[string]any{"stuck_phases": map[string]string{"bilding": "20m"}})
	if e := errs.From(err); e.Code != errs.UnknownField || e.Field != "stuck_phases.bilding" {
		t.Error(err)
	}
}
