package fsm

import (
	"fmt"

	"pgregory.net/rapid"
)

var (
	somePeople = rapid.SampledFrom([]string{"vera", "otto", "lena", "no body"})
	someRoles  = rapid.SampledFrom([]UserRole{Viewer, Deployer, Operator, Admin, Admin, "king"})
	someAlerts = rapid.SampledFrom([]string{"disk_low", "restart_loop", "project_unhealthy"})
)

// people returns a command that grants, changes or revokes roles, raises an alert or delivers notifications.
func (w *world) people() Body {
	name, n := somePeople.Draw(w.T, "person"), rapid.IntRange(0, 20).Draw(w.T, "n")
	var projects []string
	if rapid.Bool().Draw(w.T, "for a project") {
		projects = []string{someProjects.Draw(w.T, "project")}
	}
	grants := []Grant{{Role: someRoles.Draw(w.T, "role"), Projects: projects}}
	id := fmt.Sprint("s", n)
	switch rapid.IntRange(0, 13).Draw(w.T, "people") {
	case 0:
		return UserPut{Name: name, Grants: grants, New: rapid.Bool().Draw(w.T, "new"), Invite: hashed(name), InviteUntil: 2_000_000_000}
	case 1, 2:
		return UserPassword{Name: name, Invite: hashed(name), Password: "hash of " + name}
	case 3:
		return UserRemove{Name: name}
	case 4, 5:
		s := session(name, id)
		s.Token.ExpiresAt = 1_000_000_000 + Time(n)*60_000
		return s
	case 6:
		return SessionEnd{ID: id, User: name}
	case 7:
		return TokenCreate{Token: Token{ID: "t" + id, Name: "t" + id, Hash: hashed("t" + id), Role: TokenLimited, Grants: grants, User: name}}
	case 8:
		return TokenRevoke{ID: rapid.SampledFrom([]string{"t1", "t" + id}).Draw(w.T, "token")}
	case 9:
		return chat(rapid.SampledFrom([]string{"ops", "team"}).Draw(w.T, "channel"), "", rapid.SampledFrom(ChannelEvents).Draw(w.T, "events"))
	case 10, 11:
		a := alert(n, SeverityWarning, someAlerts.Draw(w.T, "alert"), someProjects.Draw(w.T, "project"))
		a.Over = rapid.Bool().Draw(w.T, "over")
		return AlertsNote{Alerts: []AlertNote{a}}
	case 12:
		return AlertSilence{Alert: someAlerts.Draw(w.T, "alert"), Until: 1_000_000_000 + Time(n)*60_000, Reason: "known"}
	}
	upTo := ""
	if n := pick(w, "notice", w.f.State().Notices("ops")); n != nil {
		upTo = n.ID
	}
	return ChannelReport{Name: "ops", UpTo: upTo, Error: rapid.SampledFrom([]string{"", "", "refused"}).Draw(w.T, "error")}
}

// checkPeople checks two invariants: there is always an administrator, and at most one alert is open per kind and
// object.
func checkPeople(t *rapid.T, s *State) {
	admins := 0
	for tok := range s.Tokens() {
		if tok.Role == TokenAdmin && tok.RevokedAt == 0 {
			admins++
		}
		if tok.Session && s.User(tok.User) == nil {
			t.Fatalf("a session of %s outlives him", tok.User)
		}
	}
	for u := range s.Users() {
		if u.admin() {
			admins++
		}
	}
	if admins == 0 {
		t.Fatal("nobody may do everything any more")
	}
	lasting := map[[2]string]bool{}
	for a := range s.OpenAlerts() {
		if at := [2]string{a.Kind, a.Object}; lasting[at] {
			t.Fatalf("two alerts %v last", at)
		} else {
			lasting[at] = true
		}
	}
}
