package failover_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/failover"
)

func TestDecisions(t *testing.T) {
	at := func(lsn uint64) fsm.WALPosition { return fsm.WALPosition{Timeline: 4, LSN: lsn} }
	primary := &failover.Report{Role: failover.Primary, Ready: true, Barrier: 1, Position: fsm.WALPosition{Timeline: 5, LSN: 9}}
	streaming, deposed := &failover.Report{Role: failover.Standby, Ready: true}, &failover.Report{Deposed: true}
	silent := func(d time.Duration) *failover.Report { return &failover.Report{Role: failover.Standby, Silence: d} }
	fenced := func(lsn uint64) *failover.Report {
		return &failover.Report{Role: failover.Standby, Fenced: true, Position: at(lsn)}
	}
	refused := &failover.Report{Role: failover.Standby, Ready: true, Silence: time.Minute}
	diverged := &failover.Report{Role: failover.Standby, Diverged: true, Position: at(8)}
	unconfirmed := &failover.Report{Role: failover.Primary, Position: primary.Position}
	lagging := &failover.Report{Role: failover.Standby, Ready: true, Lag: 1 << 30}
	full := &failover.Report{DiskFull: true}
	joins := func(g *fsm.DatabaseGroup) { g.Members[2].State = fsm.MemberJoining }
	patient := failover.Wishes{Leave: []string{"n1"}, CanWait: true}
	confirming := func(g *fsm.DatabaseGroup) { g.Phase = fsm.GroupConfirming }
	recovered := func(phase fsm.GroupPhase) func(*fsm.DatabaseGroup) {
		return func(g *fsm.DatabaseGroup) { g.Phase, g.Unverified = phase, true }
	}
	alone := func(epoch uint32, at fsm.WALPosition) func(*fsm.DatabaseGroup) {
		return func(g *fsm.DatabaseGroup) { g.LonePromotions = []fsm.LonePromotion{{Epoch: epoch, Position: at}} }
	}
	fencing := func(g *fsm.DatabaseGroup) { g.Phase, g.Avoid = fsm.GroupFencing, "m1" }
	switching := func(g *fsm.DatabaseGroup) { g.Phase, g.Reason = fsm.GroupSwitching, "a drain" }
	unprotected := func(g *fsm.DatabaseGroup) {
		g.Phase, g.Synchronous, g.Members[1].State, g.Members[2].State = fsm.GroupUnprotected, false, fsm.MemberJoining, fsm.MemberJoining
	}
	drained := failover.Wishes{Leave: []string{"n1"}, Join: []failover.Join{{Replaces: "m1", Node: "n4"}}}
	replace := failover.Wishes{Join: []failover.Join{{Replaces: "m2", Node: "n2", Generation: 1}}}
	for name, c := range map[string]struct {
		edit    func(*fsm.DatabaseGroup)
		reports [3]*failover.Report
		wishes  failover.Wishes
		elapsed time.Duration
		want    string // the command's type and its member
	}{
		"all is well":                       {reports: [3]*failover.Report{primary, streaming, streaming}},
		"the primary's node restarts":       {reports: [3]*failover.Report{nil, streaming, streaming}, elapsed: time.Hour},
		"one standby has lost the link":     {reports: [3]*failover.Report{nil, silent(time.Hour), streaming}},
		"a short outage":                    {reports: [3]*failover.Report{nil, silent(2 * time.Second), silent(2 * time.Second)}},
		"a new leader does not wait":        {reports: [3]*failover.Report{nil, silent(3 * time.Second), silent(3 * time.Second)}, want: "DatabaseFence"},
		"two members are down":              {reports: [3]*failover.Report{nil, silent(time.Hour), nil}},
		"a busy primary gets more time":     {reports: [3]*failover.Report{primary, silent(5 * time.Second), silent(5 * time.Second)}},
		"an isolated primary":               {reports: [3]*failover.Report{primary, silent(8 * time.Second), silent(8 * time.Second)}, want: "DatabaseFence"},
		"failures back off":                 {edit: func(g *fsm.DatabaseGroup) { g.Attempts = 5 }, reports: [3]*failover.Report{deposed, streaming, streaming}, elapsed: 7 * time.Second},
		"the backoff expires":               {edit: func(g *fsm.DatabaseGroup) { g.Attempts = 5 }, reports: [3]*failover.Report{deposed, streaming, streaming}, elapsed: 8 * time.Second, want: "DatabaseFence"},
		"a stable group ends the backoff":   {edit: func(g *fsm.DatabaseGroup) { g.Attempts = 5 }, reports: [3]*failover.Report{primary, streaming, streaming}, elapsed: time.Minute, want: "DatabaseAdvance"},
		"the higher standby":                {edit: fencing, reports: [3]*failover.Report{nil, fenced(5), fenced(6)}, want: "DatabasePromote m3"},
		"not the primary that failed":       {edit: fencing, reports: [3]*failover.Report{fenced(7), fenced(6), fenced(5)}, want: "DatabasePromote m2"},
		"one standby is not enough":         {edit: fencing, reports: [3]*failover.Report{nil, fenced(5), nil}, elapsed: time.Hour},
		"a second report is preferred":      {edit: fencing, reports: [3]*failover.Report{fenced(7), nil, nil}},
		"the last primary alone":            {edit: fencing, reports: [3]*failover.Report{fenced(7), nil, nil}, elapsed: time.Minute, want: "DatabasePromote m1"},
		"which may have lost commits":       {edit: fencing, reports: [3]*failover.Report{fenced(7), nil, nil}, elapsed: 20 * time.Second},
		"unless a new member can confirm":   {edit: fencing, reports: [3]*failover.Report{fenced(7), nil, nil}, elapsed: 20 * time.Second, wishes: replace, want: "DatabasePromote m1"},
		"but not after a recovery":          {edit: recovered(fsm.GroupFencing), reports: [3]*failover.Report{fenced(7), nil, nil}, elapsed: time.Minute},
		"nor does it get new standbys":      {edit: recovered(fsm.GroupServing), reports: [3]*failover.Report{primary, nil, nil}, wishes: replace},
		"a rewind waits for a second copy":  {edit: confirming, reports: [3]*failover.Report{unconfirmed, diverged, lagging}},
		"for a limited time":                {edit: confirming, reports: [3]*failover.Report{unconfirmed, diverged, lagging}, elapsed: time.Hour, want: "DatabaseSuspend m2"},
		"unless none is being made":         {edit: confirming, reports: [3]*failover.Report{unconfirmed, diverged, silent(time.Hour)}, want: "DatabaseSuspend m2"},
		"a replacement waits for a lag":     {reports: [3]*failover.Report{primary, streaming, lagging}, wishes: replace},
		"but not if both have it":           {reports: [3]*failover.Report{primary, lagging, lagging}, wishes: replace, want: "DatabaseJoin"},
		"a diverged standby is rewound":     {reports: [3]*failover.Report{primary, diverged, streaming}, want: "DatabaseSuspend m2"},
		"but not without its primary":       {reports: [3]*failover.Report{nil, diverged, streaming}},
		"nor if it may have more commits":   {edit: alone(5, at(7)), reports: [3]*failover.Report{primary, diverged, streaming}, want: "DatabaseSuspend m2 discard"},
		"unless it has followed since":      {edit: alone(4, fsm.WALPosition{Timeline: 3}), reports: [3]*failover.Report{primary, diverged, streaming}, want: "DatabaseSuspend m2"},
		"a handover waits for both streams": {edit: switching, reports: [3]*failover.Report{primary, silent(0), streaming}},
		"but not for the primary's archive": {edit: switching, reports: [3]*failover.Report{primary, silent(0), silent(0)}, want: "DatabaseFence"},
		"nor for a standby that is down":    {edit: switching, reports: [3]*failover.Report{primary, silent(0), nil}, want: "DatabaseFence"},
		"a slow handover keeps its reason":  {edit: switching, reports: [3]*failover.Report{primary, refused, refused}, want: "DatabaseFence"},
		"a drain":                           {reports: [3]*failover.Report{primary, streaming, streaming}, wishes: failover.Wishes{Leave: []string{"n1", "n2"}}, want: "DatabaseSwitchover m3"},
		"a drain before the protection":     {edit: unprotected, reports: [3]*failover.Report{primary, streaming, streaming}, wishes: drained, want: "DatabaseProtect"},
		"a replacement precedes protection": {edit: unprotected, reports: [3]*failover.Report{primary, streaming, streaming}, wishes: replace, want: "DatabaseJoin"},
		"a replacement":                     {reports: [3]*failover.Report{primary, streaming, streaming}, wishes: replace, want: "DatabaseJoin"},
		"unless the primary cannot restart": {reports: [3]*failover.Report{{Role: failover.Primary, Ready: true, InvalidConfig: "x"}, streaming, streaming}, wishes: replace},
		"the only working standby stays":    {reports: [3]*failover.Report{primary, streaming, nil}, wishes: replace},
		"even on a full disk":               {reports: [3]*failover.Report{primary, full, full}, wishes: replace},
		"a drain waits for a copy":          {edit: joins, reports: [3]*failover.Report{primary, streaming, {Role: failover.Copying}}, wishes: patient, elapsed: time.Hour},
		"but not for one that fails":        {edit: joins, reports: [3]*failover.Report{primary, streaming, {Role: failover.Copying, Error: "no room"}}, wishes: patient, want: "DatabaseSwitchover m2"},
		"unless that has lasted":            {reports: [3]*failover.Report{primary, full, full}, wishes: failover.Wishes{Join: replace.Join, Absent: []string{"m2"}}, want: "DatabaseJoin"},
		"rebuilds back off":                 {edit: func(g *fsm.DatabaseGroup) { g.Members[1].State, g.Rebuilds = fsm.MemberDiscarded, 4 }, reports: [3]*failover.Report{primary, nil, streaming}, wishes: replace},
	} {
		g := &fsm.DatabaseGroup{ID: "g", Epoch: 5, Phase: fsm.GroupServing, Synchronous: true, Primary: "m1"}
		for _, node := range nodes {
			g.Members = append(g.Members, fsm.DatabaseMember{Name: "m" + node[1:], Node: node, State: fsm.MemberEligible})
		}
		if c.edit != nil {
			c.edit(g)
		}
		var m failover.Monitor
		now := time.Unix(1, 0)
		m.Decide(g, failover.Wishes{}, now)
		now = now.Add(c.elapsed)
		for i, r := range c.reports {
			if r != nil {
				r.Group, r.Member, r.Epoch = g.ID, g.Members[i].Name, g.Epoch
				m.Observe(g, nodes[i], *r, now)
			}
		}
		got, b := "", m.Decide(g, c.wishes, now)
		if b != nil {
			got = reflect.TypeOf(b).Name()
		}
		switch b := b.(type) {
		case fsm.DatabaseFence:
			if g.Phase == fsm.GroupSwitching && b.Reason != g.Reason {
				got += " because " + b.Reason
			}
		case fsm.DatabasePromote:
			got += " " + b.Member
		case fsm.DatabaseSwitchover:
			got += " " + b.To
		case fsm.DatabaseSuspend:
			got += " " + b.Member + map[bool]string{true: " discard"}[b.Discard]
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAPromotionContinuesWhileItsReplayAdvances(t *testing.T) {
	g := &fsm.DatabaseGroup{ID: "g", Epoch: 5, Phase: fsm.GroupPromoting, Attempts: 1, Synchronous: true, Primary: "m1"}
	for _, node := range nodes {
		g.Members = append(g.Members, fsm.DatabaseMember{Name: "m" + node[1:], Node: node, State: fsm.MemberEligible})
	}
	var m failover.Monitor
	for minute := range 67 {
		now := time.Unix(1e6+60*int64(minute), 0)
		for i, member := range g.Members {
			m.Observe(g, nodes[i], failover.Report{Group: g.ID, Member: member.Name, Epoch: g.Epoch, Role: failover.Standby, Segment: uint64(1 + min(minute, 60))}, now)
		}
		if _, fences := m.Decide(g, failover.Wishes{}, now).(fsm.DatabaseFence); fences != (minute > 65) {
			t.Errorf("after %d minutes, fences is %t", minute, fences)
		}
	}
}

func TestASlowPromotionIsNotInterrupted(t *testing.T) {
	for _, c := range []struct {
		phase            fsm.GroupPhase
		attempts         int
		elapsed, silence time.Duration // of the phase, and since the primary's last report
		fences           bool
	}{
		{fsm.GroupPromoting, 1, time.Minute, 9 * time.Second, false},
		{fsm.GroupPromoting, 1, time.Minute, 11 * time.Second, true},
		{fsm.GroupPromoting, 3, time.Minute, 19 * time.Second, false},
		{fsm.GroupPromoting, 50, time.Minute, 31 * time.Second, true},
		{fsm.GroupPromoting, 1, 9 * time.Second, time.Hour, false}, // a new leader
		{fsm.GroupPromoting, 1, 11 * time.Second, time.Hour, true},
		{fsm.GroupPromoting, 1, time.Hour, 3 * time.Second, true},
		{fsm.GroupConfirming, 1, 7 * time.Second, 3 * time.Second, false},
		{fsm.GroupConfirming, 1, 9 * time.Second, 9 * time.Second, true},
		{fsm.GroupServing, 1, 3 * time.Second, 3 * time.Second, true},
	} {
		g := &fsm.DatabaseGroup{ID: "g", Epoch: 5, Phase: c.phase, Attempts: c.attempts, Synchronous: true, Primary: "m1"}
		var m failover.Monitor
		now := time.Unix(1e6, 0)
		for _, node := range nodes {
			g.Members = append(g.Members, fsm.DatabaseMember{Name: "m" + node[1:], Node: node, State: fsm.MemberEligible})
		}
		m.Decide(g, failover.Wishes{}, now.Add(-c.elapsed))
		for i, age := range []time.Duration{c.silence, 0, 0} {
			r := failover.Report{Group: g.ID, Member: g.Members[i].Name, Epoch: g.Epoch, Role: failover.Standby, Silence: c.elapsed}
			m.Observe(g, nodes[i], r, now.Add(-age))
		}
		if _, fences := m.Decide(g, failover.Wishes{}, now).(fsm.DatabaseFence); fences != c.fences {
			t.Errorf("%+v: fences is %t", c, fences)
		}
	}
}

func TestAForcedPromotionSkipsAnIncompleteRewind(t *testing.T) {
	g := &fsm.DatabaseGroup{ID: "g", Epoch: 5, Phase: fsm.GroupServing, Synchronous: true, Primary: "m2", Members: []fsm.DatabaseMember{
		{Name: "m1", Node: "n1", State: fsm.MemberRejoining}, {Name: "m2", Node: "n2", State: fsm.MemberEligible}, {Name: "m3", Node: "n3", State: fsm.MemberEligible}}}
	var m failover.Monitor
	now := time.Unix(1, 0)
	report := failover.Report{Group: "g", Member: "m1", Epoch: 5, Role: failover.Standby, Position: fsm.WALPosition{Timeline: 5, LSN: 9}, Inconsistent: true}
	m.Observe(g, "n1", report, now)
	if b, err := m.AcceptLoss(g, now); err == nil {
		t.Errorf("%s would be promoted", b.Member)
	}
	report.Member, report.Position.LSN, report.Inconsistent = "m3", 8, false
	m.Observe(g, "n3", report, now)
	if b, err := m.AcceptLoss(g, now); err != nil || b.Member != "m3" {
		t.Errorf("got %q, %v", b.Member, err)
	}
}

func TestAStuckMemberDoesNotPreventAForcedPromotion(t *testing.T) {
	fenced := failover.Report{Role: failover.Standby, Fenced: true, Position: fsm.WALPosition{Timeline: 4, LSN: 9}}
	full := fenced
	full.DiskFull = true
	for name, c := range map[string]struct {
		other failover.Report
		want  string
	}{
		"it is starting":           {},
		"it works":                 {other: fenced},
		"its disk is full":         {full, "m3"},
		"it exits on that disk":    {failover.Report{DiskFull: true, Error: "PostgreSQL has exited"}, "m3"},
		"it replays on that disk":  {other: failover.Report{Role: failover.Standby, DiskFull: true}},
		"it is ahead on that disk": {other: failover.Report{Role: failover.Standby, DiskFull: true, Position: fsm.WALPosition{Timeline: 4, LSN: 10}}},
		"its WAL cannot be read":   {failover.Report{Role: failover.Standby, Error: "the WAL of the last checkpoint is missing"}, "m3"},
	} {
		g := &fsm.DatabaseGroup{ID: "g", Epoch: 5, Phase: fsm.GroupFencing, Synchronous: true, Primary: "m1"}
		for _, node := range nodes {
			g.Members = append(g.Members, fsm.DatabaseMember{Name: "m" + node[1:], Node: node, State: fsm.MemberEligible})
		}
		var m failover.Monitor
		now := time.Unix(1, 0)
		for node, r := range map[string]failover.Report{"n2": c.other, "n3": fenced} {
			r.Group, r.Member, r.Epoch = g.ID, g.MemberOn(node).Name, g.Epoch
			m.Observe(g, node, r, now)
		}
		if b, err := m.AcceptLoss(g, now); b.Member != c.want {
			t.Errorf("%s: got %q and %v, want %q", name, b.Member, err, c.want)
		}
	}
}

func TestAForcedPromotionNamesAMemberThatWasPromotedManually(t *testing.T) {
	g := &fsm.DatabaseGroup{ID: "g", Project: "shop", Epoch: 5, Phase: fsm.GroupServing, Synchronous: true, Primary: "m1", Members: []fsm.DatabaseMember{
		{Name: "m1", Node: "n1", State: fsm.MemberEligible}, {Name: "m3", Node: "n3", State: fsm.MemberRejoining}}}
	var m failover.Monitor
	now := time.Unix(1, 0)
	m.Observe(g, "n3", failover.Report{Group: "g", Member: "m3", Epoch: 5, Damaged: failover.PromotedManually, DataLost: true}, now)
	if _, err := m.AcceptLoss(g, now); err == nil || !strings.HasSuffix(errs.From(err).Hint, "kontiki volume restore shop --stale --node n3") {
		t.Errorf("got %+v", errs.From(err))
	}
}

func TestAMemberInCrashRecoveryIsNotPromotedOverAnEqualOne(t *testing.T) {
	for recovering, want := range map[bool]string{false: "m1", true: "m2"} {
		g := &fsm.DatabaseGroup{ID: "g", Epoch: 5, Phase: fsm.GroupFencing, Synchronous: true, Primary: "m1"}
		for _, node := range nodes {
			g.Members = append(g.Members, fsm.DatabaseMember{Name: "m" + node[1:], Node: node, State: fsm.MemberEligible})
		}
		var m failover.Monitor
		now := time.Unix(1e6, 0)
		for i, member := range g.Members {
			m.Observe(g, nodes[i], failover.Report{Group: g.ID, Member: member.Name, Epoch: g.Epoch, Role: failover.Standby, Fenced: true,
				Position: fsm.WALPosition{Timeline: 4, LSN: 9}, Unreplayed: recovering && i == 0}, now)
		}
		if b, _ := m.Decide(g, failover.Wishes{}, now).(fsm.DatabasePromote); b.Member != want {
			t.Errorf("%q is promoted, want %s", b.Member, want)
		}
	}
}
