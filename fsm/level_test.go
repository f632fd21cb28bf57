package fsm

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

func TestALevelIsRaisedAndNeverLowered(t *testing.T) {
	m := three(t)
	if m.state().Level() != Level1 {
		t.Fatalf("a cluster begins at level %d", m.state().Level())
	}
	m.refuse(errs.Conflict, ClusterLevel{Level: Level1})
	m.ok(ClusterLevel{Level: Level2})
	m.refuse(errs.Conflict, ClusterLevel{Level: Level2})
	m.ok(ClusterLevel{Level: LevelNewest})
	if m.state().Level() != LevelNewest {
		t.Errorf("it is at level %d", m.state().Level())
	}
}

func TestUnsupportedLevelHaltsTheNode(t *testing.T) {
	m := three(t)
	if r := m.send(m.stamp(ClusterLevel{Level: LevelNewest + 1})); r != nil {
		t.Fatalf("it answers %v", r)
	}
	if err := m.f.Halted(); errs.CodeOf(err) != errs.UnknownCommand || !strings.Contains(err.Error(), "update this node's kontiki") {
		t.Errorf("it has halted for %v", err)
	}
}

func TestFormatsFollowTheLevel(t *testing.T) {
	for level, format := range map[Level]byte{Level1: 1, Level2: 2, LevelNewest: 2} {
		m := three(t)
		if level > Level1 {
			m.ok(ClusterLevel{Level: level})
		}
		if entry := m.state().Level().EncodeEntry(nil); entry[1] != format || CheckEntry(entry) != nil {
			t.Errorf("an entry of level %d has format %d: %v", level, entry[1], CheckEntry(entry))
		}
		var b bytes.Buffer
		if _, err := m.f.Snapshot().WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		var head snapshotHead
		if err := decode(b.Bytes()[5:5+int(b.Bytes()[4])], &head); err != nil || head.Version != int(format) {
			t.Errorf("a snapshot of level %d has format %d: %v", level, head.Version, err)
		}
		f := New()
		if err := f.Restore(&b); err != nil || f.Level() != level {
			t.Errorf("what is restored has level %d: %v", f.Level(), err)
		}
	}
}

func TestRejectionsAreCachedWithoutTheirText(t *testing.T) {
	hash := func(level Level, words string) string {
		m := three(t)
		if level > Level1 {
			m.ok(ClusterLevel{Level: level})
		}
		m.ok(ProjectCreate{Name: "blog"})
		c := m.stamp(ProjectCreate{Name: "blog"})
		first := m.send(c)[0]
		if again := m.send(c)[0]; again.Err == nil || again.Err.Error() != first.Err.Error() || !again.Replayed {
			t.Errorf("it is remembered as %v, and was %v", again.Err, first.Err)
		}
		first.Err.Message += words // the stored error is the same value as the returned one
		return m.f.snapshot(m.index).Hash()
	}
	if hash(Level1, "") == hash(Level1, "!") {
		t.Error("at level 1 the words count")
	}
	if hash(Level2, "") != hash(Level2, "!") {
		t.Error("from level 2 on they do not")
	}
}

// leveledBody is a command body with fields of later levels.
type leveledBody struct {
	Plain string
	Later string `level:"2"`
	Deep  struct {
		Last int `level:"3"`
	}
	Many map[string]struct {
		Kept, Dropped string `level:"2"`
	}
}

func (leveledBody) Kind() Kind { return "test.leveled" }

func TestFieldsOfALevelAreDroppedBelowIt(t *testing.T) {
	full := func() leveledBody {
		b := leveledBody{Plain: "p", Later: "l", Many: map[string]struct {
			Kept, Dropped string `level:"2"`
		}{"a": {"k", "d"}}}
		b.Deep.Last = 1
		return b
	}
	for level, want := range map[Level]string{Level1: "p", Level2: "plkd", Level3: "plkd1"} {
		b := full()
		dropLater(&b, level)
		got := b.Plain + b.Later + b.Many["a"].Kept + b.Many["a"].Dropped
		if b.Deep.Last == 1 {
			got += "1"
		}
		if got != want {
			t.Errorf("at level %d there is %q, want %q", level, got, want)
		}
	}
	if n := needs(full()); n != Level3 {
		t.Errorf("it needs level %d", n)
	}
	if n := needs(leveledBody{Plain: "p"}); n != 0 {
		t.Errorf("without them it needs level %d", n)
	}
}

func TestEveryBodyHasValidLevels(t *testing.T) {
	for _, k := range Kinds() {
		if l := handlers[k].level; l < Level1 || l > LevelNewest {
			t.Errorf("%s is of level %d", k, l)
		}
	}
	tagged(reflect.TypeFor[Command]())
	if !slices.Contains(Kinds(), ClusterLevel{}.Kind()) {
		t.Error("the command that raises the level is not known")
	}
}

func TestSpecRequiresTheLevelOfItsFields(t *testing.T) {
	spec := DefaultSpec()
	if got := spec.Needs(); got != 0 {
		t.Errorf("the usual spec needs level %d", got)
	}
	if spec.Build.SSH = "key"; spec.Needs() != Level3 {
		t.Errorf("a build's key needs level %d", spec.Needs())
	}
}

func TestAFieldOfALaterLevelMayHaveAnyType(t *testing.T) {
	later := encode(map[string]any{"project": "shop", "node": []int{1}})
	if b, err := decodeBody[JobUpdate](later, Level8); err != nil || b.Project != "shop" {
		t.Errorf("below its level: %+v, %v", b, err)
	}
	if _, err := decodeBody[JobUpdate](later, Level9); errs.CodeOf(err) != errs.BadCommand {
		t.Errorf("at its level: %v", err)
	}
	_, want := decodeBody[JobUpdate](encode(map[string]any{"project": 1}), Level8)
	if _, err := decodeBody[JobUpdate](encode(map[string]any{"project": 1, "node": 1}), Level8); want == nil || err == nil || err.Error() != want.Error() {
		t.Errorf("beside another invalid field: %v, want %v", err, want)
	}
}
