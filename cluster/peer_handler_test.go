package cluster

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestHandlerRefuses(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		leader, follower := g.leader(), g.follower()
		g.until("the follower knows the leader", func() bool { id, _, _ := follower.Leader(); return id == leader.id })
		good := fsm.EncodeEntry([][]byte{command("x").Encode()})
		large := fsm.EncodeEntry([][]byte{make([]byte, maxCommandBytes+1)})
		for name, c := range map[string]struct {
			to           *node
			method, path string
			body         []byte
			code         errs.Code
		}{
			"no entry":             {leader, "POST", pathPropose, []byte("rubbish"), errs.BadCommand},
			"a command too large":  {leader, "POST", pathPropose, large, errs.TooLarge},
			"a body too large":     {leader, "POST", pathPropose, make([]byte, 3*maxCommandBytes), errs.TooLarge},
			"not the leader":       {follower, "POST", pathPropose, good, errs.NotLeader},
			"a read of no leader":  {follower, "GET", pathReadIndex, nil, errs.NotLeader},
			"a check of no leader": {follower, "GET", pathRemoval + "?id=n1", nil, errs.NotLeader},
		} {
			w := httptest.NewRecorder()
			c.to.Handler().ServeHTTP(w, httptest.NewRequest(c.method, c.path, bytes.NewReader(c.body)))
			var a struct{ Error *errs.Error }
			if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil || a.Error == nil || a.Error.Code != c.code || w.Code != errs.Status(c.code) {
				t.Errorf("%s: %d %s", name, w.Code, w.Body)
				continue
			}
			if c.to == follower && !strings.Contains(a.Error.Message, "the leader is node "+leader.id) {
				t.Errorf("%s: it does not say who leads: %s", name, w.Body)
			}
		}
		w := httptest.NewRecorder()
		follower.Handler().ServeHTTP(w, httptest.NewRequest("GET", pathStatus, nil))
		var s Status
		if err := json.Unmarshal(w.Body.Bytes(), &s); err != nil || w.Code != http.StatusOK || s.NodeID != follower.id || s.ClusterID != "c1" || s.Leader != leader.id {
			t.Errorf("%s", w.Body)
		}
	})
}

func TestConfigIsChecked(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		code errs.Code
	}{
		"no ID":      {Config{Dir: "x", Machine: newRecord(), Network: &MemoryNode{}}, errs.Invalid},
		"no store":   {Config{NodeID: "n1", Machine: newRecord(), Network: &MemoryNode{}}, errs.Invalid},
		"no machine": {Config{NodeID: "n1", Dir: "x", Network: &MemoryNode{}}, errs.Internal},
		"bad timing": {Config{NodeID: "n1", Memory: NewMemoryStore(), Machine: newRecord(), Network: NewMemoryNetwork().Node("n1"),
			Timing: Timing{Heartbeat: 1}}, errs.Invalid},
		"too few trailing entries": {Config{NodeID: "n1", Memory: NewMemoryStore(), Machine: newRecord(), Network: NewMemoryNetwork().Node("n1"),
			Snapshots: Snapshots{Trailing: maxAppendEntries}}, errs.Invalid},
		"a lease that outlives the heartbeat": {Config{NodeID: "n1", Memory: NewMemoryStore(), Machine: newRecord(), Network: NewMemoryNetwork().Node("n1"),
			Timing: Timing{Lease: DefaultHeartbeat + 1}}, errs.Invalid},
	} {
		if _, err := Open(c.cfg); errs.CodeOf(err) != c.code {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Proposals wait for several election timeouts, however long those are configured to be.
func TestHoldFollowsTheElection(t *testing.T) {
	for election, want := range map[time.Duration]time.Duration{0: 5 * time.Second, time.Second: 5 * time.Second, 2 * time.Second: 8 * time.Second} {
		if got := (Timing{Election: election}).withDefaults().Hold; got != want {
			t.Errorf("with an election of %s proposals wait %s for a leader, want %s", election, got, want)
		}
	}
	if got := (Timing{Election: 2 * time.Second, Hold: time.Second}).withDefaults().Hold; got != time.Second {
		t.Errorf("one second was asked for, %s came of it", got)
	}
}
