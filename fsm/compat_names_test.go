package fsm

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestDeprecatedHealthFieldsMirrorTheStatus(t *testing.T) {
	m := three(t)
	id := m.activate(1, "blog")
	note := HealthNote{Deployment: id, Well: WellDegraded, Instances: []InstanceNote{{Node: "n1", Well: WellUnhealthy}}}
	for _, body := range []Body{note, &note} {
		if r := m.send(NewCommand(body, "node:n1"))[0]; r.Err != nil {
			t.Fatalf("a %T with only deprecated fields: %v", body, r.Err)
		}
	}
	if note.Instances[0].Status != "" {
		t.Error("NewCommand modified its argument")
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(snapshotBytes(t, m.f))); err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]*State{"applied": m.state(), "restored": restored.State()} {
		if p, i := s.Project("blog").Health, s.Deployment(id).Instances[0]; p.Well != WellDegraded || i.Well != WellUnhealthy {
			t.Errorf("%s state: the project is %+v and the instance %+v", name, p, i)
		}
	}
}

func TestDeprecatedHealthFieldsAreDecodedButNotEncoded(t *testing.T) {
	plain := Instance{Node: "n1", Endpoint: "http://n1:80", Restarts: 2, Condition: Condition{Status: HealthDegraded, Reason: "slow"}}
	text, err := json.Marshal(plain)
	if err != nil {
		t.Fatal(err)
	}
	want := plain
	want.Well = WellDegraded
	var got Instance
	if err := json.Unmarshal(text, &got); err != nil || got != want {
		t.Errorf("decoded %s as %+v (%v), want %+v", text, got, err, want)
	}
	var condition Condition
	if err := json.Unmarshal(text, &condition); err != nil || condition != want.Condition {
		t.Errorf("decoded %s as %+v (%v), want %+v", text, condition, err, want.Condition)
	}
	if again, err := json.Marshal(want); err != nil || !bytes.Equal(again, text) || !bytes.Equal(encode(want), encode(plain)) {
		t.Errorf("the deprecated field changes the encoding: %s (%v), want %s", again, err, text)
	}
}
