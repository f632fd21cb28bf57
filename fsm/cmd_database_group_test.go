package fsm

import (
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
)

// groupCommand returns a command for the replicated database of the project "blog".
func (w *world) groupCommand(node string) Body {
	g := w.f.State().DatabaseGroup("blog", "db")
	create := DatabaseGroupCreate{Project: "blog", Service: "db", Volume: "pg", Node: node, Secret: box("replication")}
	if g == nil && rapid.Bool().Draw(w.T, "create") {
		return create
	} else if g == nil {
		g = &DatabaseGroup{Project: "blog", Service: "db", Members: make([]DatabaseMember, 1)}
	}
	ref, m, at := g.Ref(), rapid.SampledFrom(g.Members).Draw(w.T, "member"), WALPosition{g.Epoch, 100}
	all := []Body{create, DatabaseAdopt{Group: ref, SystemID: 7, Timeline: 1}, DatabaseProtect{Group: ref}, DatabaseFence{Group: ref, Avoid: m.Name},
		DatabasePromote{Group: ref, Member: m.Name, Reports: []FenceReport{{m.Name, g.Epoch, WALPosition{1, 100}}}}, DatabaseAdvance{Group: ref, From: g.Phase},
		DatabaseAdmit{Group: ref, Member: m.Name, Position: at, Barrier: 100}, DatabaseSuspend{Group: ref, Member: m.Name}, DatabaseJoin{Group: ref, Node: node},
		DatabaseSwitchover{Group: ref, To: m.Name}, DatabaseAcceptLoss{Group: ref, Member: m.Name}, DatabaseDistrust{Group: ref}}
	return oneOf(w, all)
}

// servingGroup returns a cluster whose database has the eligible members m1 (the primary), m2 and m3 in epoch 4.
func servingGroup(t *testing.T) (*machine, func() *DatabaseGroup) {
	m := three(t)
	m.ok(ClusterLevel{Level: Level9})
	m.ok(ProjectCreate{Name: "shop"})
	m.ok(DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "pg", Node: "n1", Secret: box("replication")})
	g := func() *DatabaseGroup { return m.state().DatabaseGroup("shop", "db") }
	m.ok(DatabaseAdopt{Group: g().Ref(), SystemID: 7, Timeline: 4})
	for _, node := range []string{"n2", "n3"} {
		m.ok(DatabaseJoin{Group: g().Ref(), Node: node})
	}
	m.ok(DatabaseProtect{Group: g().Ref()})
	for _, name := range []string{"m2", "m3"} {
		m.ok(DatabaseAdmit{Group: g().Ref(), Member: name, Position: WALPosition{4, 100}, Barrier: 100})
	}
	return m, g
}

func TestApplyChecksThePromotion(t *testing.T) {
	report := func(member string, timeline uint32, lsn uint64) FenceReport {
		return FenceReport{member, 6, WALPosition{timeline, lsn}}
	}
	for name, c := range map[string]struct {
		member  string
		reports []FenceReport
		want    errs.Code
	}{
		"the higher of two":          {"m2", []FenceReport{report("m2", 4, 300), report("m3", 4, 200)}, ""},
		"the second of three":        {"m2", []FenceReport{report("m1", 4, 400), report("m2", 4, 300), report("m3", 4, 200)}, ""},
		"the last primary alone":     {"m1", []FenceReport{report("m1", 4, 300)}, ""},
		"the lower of two":           {"m3", []FenceReport{report("m2", 4, 300), report("m3", 4, 200)}, errs.Conflict},
		"a primary that lost WAL":    {"m1", []FenceReport{report("m1", 4, 200), report("m3", 4, 300)}, errs.Conflict},
		"more WAL, older timeline":   {"m2", []FenceReport{report("m2", 4, 900), report("m3", 5, 200)}, errs.Conflict},
		"one report":                 {"m2", []FenceReport{report("m2", 4, 300)}, errs.Conflict},
		"one report twice":           {"m2", []FenceReport{report("m2", 4, 300), report("m2", 4, 300)}, errs.Conflict},
		"no report of its own":       {"m1", []FenceReport{report("m2", 4, 300), report("m3", 4, 200)}, errs.Conflict},
		"a report of another epoch":  {"m2", []FenceReport{report("m2", 4, 300), {"m3", 5, WALPosition{4, 200}}}, errs.StaleReport},
		"a report of a stranger":     {"m2", []FenceReport{report("m2", 4, 300), report("m9", 4, 200)}, errs.StaleReport},
		"a report below the last":    {"m2", []FenceReport{report("m2", 4, 300), report("m3", 4, 99)}, errs.StaleReport},
		"a timeline that is too new": {"m2", []FenceReport{report("m2", 6, 300), report("m3", 4, 200)}, errs.StaleReport},
	} {
		m, g := servingGroup(t)
		m.ok(DatabaseFence{Group: g().Ref()})
		m.ok(DatabasePromote{Group: g().Ref(), Member: "m1", Reports: []FenceReport{{"m1", 5, WALPosition{4, 150}}}})
		m.ok(DatabaseFence{Group: g().Ref()})
		r := m.send(m.stamp(DatabasePromote{Group: g().Ref(), Member: c.member, Reports: c.reports}))[0]
		if promoted := g().Phase == GroupPromoting && g().Primary == c.member; promoted != (c.want == "") || r.Err != nil && r.Err.Code != c.want {
			t.Errorf("%s: %v, and the group is %s", name, r.Err, g().Phase)
		}
	}
}

func TestGroupRefusesUnsafeChanges(t *testing.T) {
	m, g := servingGroup(t)
	refused := func(why string, b Body) {
		t.Helper()
		if before := g(); m.send(m.stamp(b))[0].Err == nil || g() != before {
			t.Errorf("%s: %+v was applied", why, b)
		}
	}
	first := g().Ref()
	refused("the primary", DatabaseJoin{Group: first, Replaces: "m1", Node: "n1", Generation: 9})
	refused("the same volume", DatabaseJoin{Group: first, Replaces: "m2", Node: "n2"})
	refused("two members on a node", DatabaseJoin{Group: first, Replaces: "m2", Node: "n3", Generation: 9})
	refused("the primary", DatabaseSuspend{Group: first, Member: "m1"})
	m.ok(DatabaseJoin{Group: first, Replaces: "m2", Node: "n2", Generation: 9})
	if now := g(); now.Epoch != 5 || now.Routed() != nil || now.MemberOn("n2").Name != "m4" {
		t.Fatalf("a replacement requires a new epoch and name: %+v", now)
	}
	refused("an earlier epoch", DatabaseSuspend{Group: first, Member: "m3"})
	at := WALPosition{4, 200}
	refused("a joining member's report", DatabasePromote{Group: g().Ref(), Member: "m3", Reports: []FenceReport{{"m3", 5, at}, {"m4", 5, at}}})
	m.ok(DatabasePromote{Group: g().Ref(), Member: "m3", Reports: []FenceReport{{"m3", 5, at}, {"m1", 5, at}}})
	m.ok(DatabaseAdvance{Group: g().Ref(), From: GroupPromoting})
	refused("a duplicate", DatabaseAdvance{Group: g().Ref(), From: GroupPromoting})
	m.ok(DatabaseAdvance{Group: g().Ref(), From: GroupConfirming})
	refused("a second replacement", DatabaseJoin{Group: g().Ref(), Replaces: "m1", Node: "n1", Generation: 9})
	refused("an ineligible target", DatabaseSwitchover{Group: g().Ref(), To: "m4"})
	refused("before the barrier", DatabaseAdmit{Group: g().Ref(), Member: "m4", Position: WALPosition{5, 299}, Barrier: 300})
	refused("an older timeline", DatabaseAdmit{Group: g().Ref(), Member: "m4", Position: WALPosition{4, 900}, Barrier: 300})

	m.ok(DatabaseAcceptLoss{Group: g().Ref(), Member: "m1"})
	if now := g(); now.Synchronous || now.Eligible() != 1 || now.Member("m3").State != MemberDiscarded {
		t.Errorf("after a loss, the other members must be neither promoted nor rewound: %+v", now)
	}
	m.ok(ProjectDelete{Name: "shop"})
	if g() != nil {
		t.Error("the group outlives its project")
	}
}
