package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/auth"
	"kontiki/internal/base/feature"
)

// totpRoutes returns the routes for two-factor authentication.
func (s *server) totpRoutes() []route {
	post, del := http.MethodPost, http.MethodDelete
	return []route{
		{method: post, path: "/api/totp/key", write: true, serve: (*server).newTOTPKey, about: "Generates a key for the caller's authenticator app. Stores nothing."},
		{method: post, path: "/api/totp", write: true, serve: (*server).enableTOTP, about: "Enables two-factor authentication for the caller and signs out their other sessions. Returns recovery codes, which are shown only once."},
		{method: post, path: "/api/totp/recovery-codes", write: true, serve: (*server).regenerateRecoveryCodes, about: "Replaces the caller's recovery codes. The new ones are shown only once."},
		{method: post, path: "/api/totp/disable", write: true, serve: (*server).disableTOTP, about: "Disables two-factor authentication for the caller."},
		{method: del, path: "/api/users/:name/totp", write: true, serve: (*server).resetTOTP, about: "Disables another user's two-factor authentication and signs out all their sessions."},
	}
}

// totpScope is the encryption scope of a user's secret. It must match internal/secret.
func totpScope(user string) string { return "totp/" + user }

// totpUser returns the latest state and the caller's account, which must have a password.
func (s *server) totpUser(c *call) (*fsm.State, *fsm.User, error) {
	state, err := s.newest(c)
	if err != nil {
		return nil, nil, err
	}
	switch u := state.User(c.token.User); {
	case u == nil:
		return nil, nil, errs.New(errs.Conflict, "two-factor authentication requires a user account, but this token does not belong to a user").
			WithHint("sign in as a user: kontiki login")
	case u.Password == "":
		return nil, nil, errs.New(errs.Conflict, "two-factor authentication requires a password, but user %s has none", u.Name).
			WithHint("if you use single sign-on, enable two-factor authentication at your identity provider")
	case !state.Has(feature.TwoFactor):
		return nil, nil, fsm.UpgradePending(fsm.Level(feature.TwoFactor), state.Level(), nil)
	default:
		return state, u, nil
	}
}

// confirmPassword is like totpUser, but also verifies the password, so that a stolen session or token is not enough.
func (s *server) confirmPassword(c *call, password string) (*fsm.User, error) {
	state, u, err := s.totpUser(c)
	if err != nil {
		return nil, err
	}
	if password == "" {
		return nil, errs.New(errs.Invalid, "your password is required").WithField("password")
	}
	_, err = s.checkPassword(c, state, api.SignIn{Name: u.Name, Password: password})
	if errs.CodeOf(err) == errs.Unauthorized { // clients would take that code to mean that their token is invalid
		err = errs.New(errs.Forbidden, "incorrect password").WithField("password").WithHint("enter the password of user %s", u.Name)
	}
	return u, err
}

// checkCode checks a code of a user whose password or one-time link has been verified. It returns nil if the user has no
// second factor. An incorrect code is not an error here: Apply rejects its proof, which also records it in the audit log.
func (s *server) checkCode(c *call, u *fsm.User, input string) (*fsm.TOTPProof, error) {
	if u.TOTP == nil {
		return nil, nil
	}
	if input == "" {
		return nil, fsm.TOTPRequired()
	}
	code, err := auth.ParseCode(input)
	if err != nil {
		return nil, err
	}
	if code.Recovery {
		return s.checkRecoveryCode(c, u, code)
	}
	if err := u.TOTP.CheckAttempt(fsm.Now()); err != nil { // saves a log entry
		return nil, err
	}
	secret, err := s.Secrets.OpenSecret(c.Request.Context(), totpScope(u.Name), u.TOTP.Secret)
	if err != nil {
		return nil, errs.New(errs.CodeOf(err), "cannot verify the authentication code: %w", err).WithHint("use another node, or a recovery code")
	}
	arrived := time.Now()
	if _, err := s.commit(c, s.commandOf(c, fsm.TOTPAttempt{Name: u.Name}, u.Name)); err != nil {
		return nil, err
	}
	return &fsm.TOTPProof{Step: code.Step(secret, arrived)}, nil
}

// checkRecoveryCode limits attempts per client rather than per account. Recovery codes are too long to guess, and must
// work while someone else who knows the password keeps the account's limit exhausted.
func (s *server) checkRecoveryCode(c *call, u *fsm.User, code auth.Code) (*fsm.TOTPProof, error) {
	attempt := auth.Attempt{Account: u.Name, Known: "recovery code from " + s.client(c)}
	if err := s.signInState.guard.Begin(attempt); err != nil {
		return nil, err
	}
	proof := &fsm.TOTPProof{RecoveryCode: code.Hash(u.Name)}
	if u.TOTP.CheckRecoveryCode(proof.RecoveryCode) == nil {
		s.signInState.guard.Succeeded(attempt)
	}
	return proof, nil
}

func (s *server) newTOTPKey(c *call) error {
	state, u, err := s.totpUser(c)
	if err != nil {
		return err
	}
	if u.TOTP != nil {
		return fsm.TOTPAlreadyEnabled()
	}
	// Name the cluster, because some apps overwrite an entry that has the same label.
	secret, url, err := auth.NewTOTPKey(u.Name + " (" + cmp.Or(state.Settings().APIDomain, state.Cluster().ID) + ")")
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, api.TOTPKey{Secret: secret, URL: url})
}

func (s *server) enableTOTP(c *call) error {
	var in api.TOTPEnable
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if err := auth.CheckTOTPSecret(in.Secret); err != nil {
		return err
	}
	code, err := auth.ParseCode(in.Code)
	if err != nil || code.Recovery {
		return errs.New(errs.InvalidTOTP, "invalid authentication code").WithField("code").WithHint("enter the 6 digits from your authenticator app")
	}
	step := code.Step(in.Secret, time.Now())
	u, err := s.confirmPassword(c, in.Password)
	if err != nil {
		return err
	}
	enable := fsm.TOTPEnable{Name: u.Name, Password: u.Password, Step: step}
	if c.session != nil {
		enable.Session = c.session.ID
	}
	if enable.Secret, err = s.Secrets.SealSecret(c.Request.Context(), totpScope(u.Name), in.Secret); err != nil {
		return err
	}
	seed, err := s.newSecret(c, "recovery codes "+in.Secret)
	if err != nil {
		return err
	}
	var out api.RecoveryCodes
	out.Codes, enable.RecoveryCodes = auth.RecoveryCodes(u.Name, seed)
	// The fingerprints in this file omit the password, which would be much faster to guess from them than from its hash.
	if _, err := s.propose(c, enable, confidential{in.Secret + in.Code}); err != nil {
		return err
	}
	return c.reply(http.StatusCreated, out)
}

// confirmBothFactors verifies the password in the request's body and checks its code, which it also returns.
func (s *server) confirmBothFactors(c *call) (u *fsm.User, code string, proof *fsm.TOTPProof, err error) {
	var in api.TOTPConfirm
	if err := c.decodeJSON(&in); err != nil {
		return nil, "", nil, err
	}
	if u, err = s.confirmPassword(c, in.Password); err != nil {
		return nil, "", nil, err
	}
	proof, err = s.checkCode(c, u, in.Code)
	return u, in.Code, proof, err
}

func (s *server) regenerateRecoveryCodes(c *call) error {
	u, code, proof, err := s.confirmBothFactors(c)
	if err != nil {
		return err
	}
	seed, err := s.newSecret(c, "recovery codes "+code)
	if err != nil {
		return err
	}
	codes, hashes := auth.RecoveryCodes(u.Name, seed)
	if _, err := s.propose(c, fsm.TOTPRecoveryCodes{Name: u.Name, Password: u.Password, Proof: proof, RecoveryCodes: hashes}, confidential{code}); err != nil {
		return err
	}
	return c.reply(http.StatusOK, api.RecoveryCodes{Codes: codes})
}

func (s *server) disableTOTP(c *call) error {
	u, code, proof, err := s.confirmBothFactors(c)
	if err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.TOTPDisable{Name: u.Name, Password: u.Password, Proof: proof}, confidential{code}); err != nil {
		return err
	}
	return c.empty()
}

func (s *server) resetTOTP(c *call) error {
	u, err := s.managedUser(c)
	switch {
	case err != nil:
		return err
	case u == nil:
		return notFound("user", c.Param("name"))
	case u.Name == c.token.User:
		return errs.New(errs.Forbidden, "you cannot reset your own two-factor authentication").
			WithHint("run kontiki totp disable, or ask another administrator to reset it. If you are the only administrator, retry with an admin token created on a node: sudo kontiki token create <name> --data <data directory>")
	}
	if _, err := s.propose(c, fsm.TOTPReset{Name: u.Name, Had: u.Grants}, nil); err != nil {
		return err
	}
	return c.empty()
}
