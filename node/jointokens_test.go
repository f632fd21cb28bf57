package node

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/pki"
)

// A join token is created by a node whose clock is behind by more than the token's lifetime, and is used immediately on
// another node.
func TestAJoinTokenOfANodeWhoseClockIsBehind(t *testing.T) {
	cfg, _ := initNode(t, "n1")
	n1 := start(t, cfg)
	cmd := fsm.NewCommand(fsm.JoinTokenCreate{ID: hexHash("secret"), ExpiresAt: fsm.Now() - 5*60_000}, "test")
	cmd.Time = fsm.Now() - 65*60_000
	if r, err := n1.cluster.Propose(t.Context(), cmd); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	o := JoinOptions{Config: config(filepath.Join(t.TempDir(), "n2")), NodeID: "n2", URL: "https://" + n1.api,
		Token: pki.FormatJoinToken(n1.bundle().CA.Fingerprint(), "secret")}
	if _, err := Join(t.Context(), o); err != nil {
		t.Fatal(err)
	}
}

func TestAJoinTokenThatHasExpiredSaysWhy(t *testing.T) {
	const minute = fsm.Time(60_000)
	made := fsm.Time(1_700_000_000_000)
	tok := &fsm.JoinToken{CreatedAt: made, ExpiresAt: made + 60*minute}
	for name, c := range map[string]struct {
		age   time.Duration
		known bool
		now   fsm.Time
		want  fsm.Time // when it is used
		says  string
	}{
		"good":                              {time.Minute, true, made + minute, made + minute, ""},
		"good, the clock here is ahead":     {time.Minute, true, made + 90*minute, made + minute, ""},
		"good, the clock here is behind":    {time.Minute, true, made - 90*minute, made - 90*minute, ""},
		"too old":                           {61 * time.Minute, true, made + 61*minute, 0, "was valid for 1h0m0s and was created 1h1m0s ago"},
		"too old, the clock here is behind": {61 * time.Minute, true, made, 0, "was created 1h1m0s ago"},
		"made before this process, good":    {0, false, made + 59*minute, made + 59*minute, ""},
		"made before this process, too old": {0, false, made + 61*minute, 0, "until 2023-11-14 23:13:20 UTC by the clock of the node that created it, and the clock of node \"n2\" shows 2023-11-14 23:14:20 UTC"},
	} {
		at, err := judgeJoinToken(tok, c.age, c.known, c.now, "n2")
		if at != c.want || c.says == "" != (err == nil) || err != nil && (!strings.Contains(err.Error(), c.says) || errs.CodeOf(err) != errs.JoinToken) {
			t.Errorf("%s: used at %d, %v", name, at, err)
		}
	}
}

func TestTheAgeOfAJoinToken(t *testing.T) {
	f := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "a:1"})
	f.Must(t, fsm.JoinTokenCreate{ID: hexHash("old"), ExpiresAt: fsm.Now() + 60_000})
	var ages tokenAges
	if _, known := ages.of(f.State(), hexHash("old")); known {
		t.Error("a node that has not caught up says how old a token is")
	}
	ages.begin(2)
	f.Must(t, fsm.JoinTokenCreate{ID: hexHash("new"), ExpiresAt: fsm.Now() + 60_000})
	if _, known := ages.of(f.State(), hexHash("old")); known {
		t.Error("the age of what was made before is known")
	}
	if age, known := ages.of(f.State(), hexHash("new")); !known || age < 0 || age > time.Minute {
		t.Errorf("it is %s old, %v", age, known)
	}
}

// A node's clock is read from the Date header of its responses.
func TestClocksAreReadFromAnswers(t *testing.T) {
	var c clocks
	now := time.Now()
	said := func(at time.Time) http.Header { return http.Header{"Date": {at.UTC().Format(http.TimeFormat)}} }
	c.note("n2", now, now.Add(10*time.Millisecond), said(now.Add(time.Hour)))
	c.note("n3", now, now.Add(10*time.Millisecond), said(now))
	c.note("slow", now, now.Add(time.Minute), said(now.Add(time.Hour)))
	c.note("silent", now, now, http.Header{})
	got := c.ahead()
	if len(got) != 2 || got["n2"] < 3_599_000 || got["n2"] > 3_601_000 || got["n3"] < -1000 || got["n3"] > 1000 {
		t.Errorf("%v", got)
	}
}

// The leader tracks the other nodes' clocks without any client request.
func TestALeaderComparesClocks(t *testing.T) {
	cfg, made := initNode(t, "n1")
	n1 := start(t, cfg)
	join(t, dial(t, made.Token, n1), n1, "n2")
	await(t, "the leader knows the clock of n2", func() error {
		if ahead, known := n1.leaderStatus(n1.loop.Load()).Clocks["n2"]; !known || ahead < -3000 || ahead > 3000 {
			return errs.New(errs.Unavailable, "it is %s, %v", ahead.Std(), known)
		}
		return nil
	})
}
