package fsm

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Nodes of two versions must agree on the state, however they word its events.
func TestRewordingAnEventDoesNotChangeTheState(t *testing.T) {
	run := func(level Level) (*machine, string) {
		m := three(t)
		m.ok(ClusterLevel{Level: level})
		id := m.create(1, "shop")
		m.ok(DeploymentCancel{ID: id})
		return m, id
	}
	before, id := run(LevelNewest)
	frozen, _ := run(Level8)
	snapshot := snapshotBytes(t, before.f)

	original := maps.Clone(eventFormats)
	defer maps.Copy(eventFormats, original)
	for code, format := range original {
		eventFormats[code] = "now: " + format
	}
	after, _ := run(LevelNewest)
	stillFrozen, _ := run(Level8)
	if before.hash() != after.hash() || frozen.hash() != stillFrozen.hash() {
		t.Error("the wording changed the state hash")
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	got := restored.State().Deployment(id).Events
	if !slices.Equal(got, after.deployment(id).Events) || got[0].Message != "now: queued" {
		t.Errorf("events from the other version's snapshot: %+v", got)
	}
}

func TestEventWordingsTakeTheSameArguments(t *testing.T) {
	for code, frozen := range frozenEventFormats {
		if strings.Count(frozen, "%") != strings.Count(code.format(), "%") {
			t.Errorf("%s: %q and %q have different arguments", code, frozen, code.format())
		}
	}
}

func FuzzEventMessage(f *testing.F) {
	f.Add("exit code 3")
	f.Add("100%\x00%s\x00")
	f.Fuzz(func(t *testing.T, cause string) {
		coded := eventServiceEnded.with("db", eventFailed.with("building", cause))
		if got, want := eventMessage(coded, eventCode.format), "service db failed in building: "+cause; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		eventMessage(cause, eventCode.format) // must not panic
	})
}
