package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

var someGroups = rapid.SampledFrom([]string{"ops", "dev", "sales", ""})

// sso returns a command that configures or uses single sign-on.
func (w *world) sso() Body {
	issuer := rapid.SampledFrom([]string{testIssuer, testIssuer, testIssuer, "https://other.example.org"}).Draw(w.T, "issuer")
	switch rapid.IntRange(0, 9).Draw(w.T, "sso") {
	case 0:
		return rapid.SampledFrom([]Body{SSODisable{}, SecretReseal{Object: "sso:", Values: []Reseal{{Old: ssoSecret, New: box("new")}}}}).Draw(w.T, "rare")
	case 1, 2:
		b := SSOSet{Provider: ssoProvider(), Secret: &ssoSecret}
		b.Provider.Issuer, b.Provider.SessionLifetime = issuer, rapid.SampledFrom([]Millis{minSSOLifetime, 3_600_000}).Draw(w.T, "lifetime")
		if config := w.f.State().SSO(); config != nil {
			b.From = config.Revision
		}
		return b
	case 3, 4:
		grants := rapid.SampledFrom([][]Grant{nil, {{Role: Admin}}, {{Role: Viewer}, {Role: Deployer, Projects: []string{"shop"}}}}).Draw(w.T, "grants")
		return SSOSet{Groups: []SSOGroup{{Name: someGroups.Draw(w.T, "group"), Grants: grants}}}
	}
	b := ssoSession(somePeople.Draw(w.T, "subject"), fmt.Sprint("sso", w.n), rapid.SliceOfN(someGroups, 0, 3).Draw(w.T, "groups")...)
	b.Name, b.Identity.Issuer = somePeople.Draw(w.T, "name"), issuer
	return b
}

// totp returns a command that manages or uses a second factor.
func (w *world) totp() Body {
	name := somePeople.Draw(w.T, "user")
	password := "hash of " + name
	proof := rapid.SampledFrom([]*TOTPProof{nil, {}, {Step: 11}, {Step: int64(w.n)}, {RecoveryCode: hashed("r1")}, {RecoveryCode: hashed("r3")}}).Draw(w.T, "proof")
	begin := session(name, fmt.Sprint("totp", w.n))
	begin.Proof = proof
	return rapid.SampledFrom([]Body{
		begin, enableTOTP(name), TOTPAttempt{Name: name}, TOTPReset{Name: name}, TOTPDisable{Name: name, Password: password, Proof: proof},
		TOTPRecoveryCodes{Name: name, Password: password, Proof: proof, RecoveryCodes: [][]byte{hashed("r3")}},
		UserPassword{Name: name, Replaces: password, Password: password, Proof: proof},
		SecretReseal{Object: "totp:" + name, Values: []Reseal{{Old: box("seed"), New: box("new")}}},
	}).Draw(w.T, "totp")
}

// checkSSO checks that accounts are never linked, and that the provider's users have only the access that their groups give.
func checkSSO(t *rapid.T, before, after *State) {
	for u := range after.Users() {
		if old := before.User(u.Name); old != nil && ((old.SSO == nil) != (u.SSO == nil) || u.SSO != nil && before.UserBySubject(u.SSO.Issuer, u.SSO.Subject) != old) {
			t.Fatalf("the identity of user %s changed from %+v to %+v", u.Name, old.SSO, u.SSO)
		}
		if u.SSO == nil {
			continue
		}
		var want []Grant
		if config := after.SSO(); config != nil && config.Issuer == u.SSO.Issuer {
			_, want = config.Match(u.SSO.Groups)
		}
		if !slices.EqualFunc(u.Grants, want, sameGrant) || len(want) == 0 && u.SSO.ExpiresAt != 0 {
			t.Fatalf("user %s has the roles %v until %d, want %v", u.Name, u.Grants, u.SSO.ExpiresAt, want)
		}
		if u.Password != "" || u.Invite != nil || u.TOTP != nil || after.UserBySubject(u.SSO.Issuer, u.SSO.Subject) != u {
			t.Fatalf("user %s has local credentials, or another user's identity", u.Name)
		}
	}
	for tok := range after.Tokens() {
		if u := after.User(tok.User); u != nil && u.SSO != nil {
			if _, err := after.RightsOf(tok, u.SSO.ExpiresAt); err == nil {
				t.Fatalf("token %s outlives the sign-in of %s", tok.ID, u.Name)
			}
		}
	}
}

// checkTOTP checks that a user with a second factor uses up a code for each session and each password change.
func checkTOTP(t *rapid.T, before, after *State) {
	for old := range before.Users() {
		u := after.User(old.Name)
		if old.TOTP == nil || u == nil || u.TOTP == nil {
			continue
		}
		needsCode := u.PasswordAt != old.PasswordAt
		for tok := range after.Tokens() {
			needsCode = needsCode || tok.Session && tok.Maker == "" && tok.User == u.Name && before.Token(tok.ID) == nil
		}
		used := u.TOTP.LastStep > old.TOTP.LastStep || len(u.TOTP.RecoveryCodes) < len(old.TOTP.RecoveryCodes)
		if needsCode && !used || u.TOTP.LastStep < old.TOTP.LastStep || u.TOTP.RecoveryCodesLeft != len(u.TOTP.RecoveryCodes) {
			t.Fatalf("the second factor of %s changed from %+v to %+v; a code was required: %v", u.Name, old.TOTP, u.TOTP, needsCode)
		}
	}
}

// Valid and malformed sign-in commands keep the invariants, also on a machine that is restored from a snapshot midway.
func TestAnySignInCommandsKeepTheInvariants(t *testing.T) {
	testtier.Slow(t)
	begin := func() *machine {
		m := withSSO(t)
		m.person("vera", Grant{Role: Viewer})
		m.ok(enableTOTP("vera"))
		// Do not compare the rest with the released versions. They ignore a malformed value in a field that they do not have,
		// and no node can propose one.
		m.log = nil
		return m
	}
	rapid.Check(t, func(rt *rapid.T) {
		a, b := begin(), begin()
		w := &hostile{T: rt, f: a.f, serial: serial{1000}, supported: LevelNewest}
		const commands = 40
		restoreAt := rapid.IntRange(0, commands).Draw(rt, "restore at")
		for i := range commands {
			if i == restoreAt {
				b.f = New()
				if err := b.f.Restore(bytes.NewReader(snapshotBytes(t, a.f))); err != nil {
					rt.Fatal(err)
				}
			}
			w.n += rapid.SampledFrom([]int{0, 0, 0, 200}).Draw(rt, "seconds")
			body := rapid.SampledFrom([]func() Body{w.sso, w.totp, w.people}).Draw(rt, "area")()
			c := w.stamp(body)
			if rapid.IntRange(0, 4).Draw(rt, "malformed") == 4 {
				c.Body = w.changed(body)
			}
			before := a.state()
			ra, rb := a.send(c), b.send(c)
			if !bytes.Equal(EncodeResults(ra), EncodeResults(rb)) || errs.CodeOf(errOf(ra[0])) == errs.Internal {
				rt.Fatalf("%s returns %+v and %+v", c.Kind, ra, rb)
			}
			checkPeople(rt, a.state())
			checkSSO(rt, before, a.state())
			checkTOTP(rt, before, a.state())
		}
		if a.hash() != b.hash() {
			rt.Fatal("the state hashes differ")
		}
	})
}
