package node

import (
	"testing"

	"kontiki/fsm"
)

func TestWhatIsKnownOfASiteHoldsUntilTheNextEntry(t *testing.T) {
	now := make(chan struct{})
	p := &plainSites{changed: func() <-chan struct{} { return now }}
	built := func(id string, a fsm.Artifact) *fsm.Deployment {
		d := &fsm.Deployment{ID: id}
		d.Artifact = &a
		return d
	}
	plain, ruled, spa := built("plain", fsm.Artifact{}), built("ruled", fsm.Artifact{Rules: true}), built("spa", fsm.Artifact{})
	spa.Spec.Edge.SPA = true
	for _, d := range []*fsm.Deployment{nil, plain, ruled, spa, {ID: "building"}} {
		p.remember(d, now)
	}
	for id, want := range map[string]bool{"plain": true, "ruled": false, "spa": false, "building": false} {
		if known, _ := p.has(id); known != want {
			t.Errorf("%s is known as a site without more to do: %v", id, known)
		}
	}
	before := now
	now = make(chan struct{})
	if known, _ := p.has("plain"); known {
		t.Error("it is still known after another entry")
	}
	p.remember(plain, before) // a caller that read the state before that entry
	if known, _ := p.has("plain"); known {
		t.Error("what was seen before the entry counts after it")
	}
}
