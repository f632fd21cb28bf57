package access

import (
	"cmp"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/auth"
	"kontiki/internal/base/feature"
)

// totpScope is the encryption scope of a user's secret. It must match internal/secret.
func totpScope(user string) string { return "totp/" + user }

// totpUser returns the latest state and the caller's account, which must have a password.
func (s *Handlers) totpUser(c *rest.Call) (*fsm.State, *fsm.User, error) {
	state, err := s.newest(c)
	if err != nil {
		return nil, nil, err
	}
	switch u := state.User(c.Token.User); {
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
func (s *Handlers) confirmPassword(c *rest.Call, password string) (*fsm.User, error) {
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
func (s *Handlers) checkCode(c *rest.Call, u *fsm.User, input string) (*fsm.TOTPProof, error) {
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
	secret, err := c.Unseal(totpScope(u.Name), u.TOTP.Secret)
	if err != nil {
		return nil, errs.New(errs.CodeOf(err), "cannot verify the authentication code: %w", err).WithHint("use another node, or a recovery code")
	}
	arrived := time.Now()
	if _, err := c.Commit(s.commandOf(c, fsm.TOTPAttempt{Name: u.Name}, u.Name)); err != nil {
		return nil, err
	}
	return &fsm.TOTPProof{Step: code.Step(secret, arrived)}, nil
}

// checkRecoveryCode limits attempts per client rather than per account. Recovery codes are too long to guess, and must
// work while someone else who knows the password keeps the account's limit exhausted.
func (s *Handlers) checkRecoveryCode(c *rest.Call, u *fsm.User, code auth.Code) (*fsm.TOTPProof, error) {
	attempt := auth.Attempt{Account: u.Name, Known: "recovery code from " + s.client(c)}
	if err := s.guard.Begin(attempt); err != nil {
		return nil, err
	}
	proof := &fsm.TOTPProof{RecoveryCode: code.Hash(u.Name)}
	if u.TOTP.CheckRecoveryCode(proof.RecoveryCode) == nil {
		s.guard.Succeeded(attempt)
	}
	return proof, nil
}

func (s *Handlers) NewTOTPKey(c *rest.Call) error {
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
	return c.Reply(http.StatusOK, api.TOTPKey{Secret: secret, URL: url})
}

func (s *Handlers) EnableTOTP(c *rest.Call, in api.TOTPEnable) error {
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
	if c.Session != nil {
		enable.Session = c.Session.ID
	}
	if enable.Secret, err = c.Seal(totpScope(u.Name), in.Secret); err != nil {
		return err
	}
	seed, err := c.NewSecret("recovery codes " + in.Secret)
	if err != nil {
		return err
	}
	var out api.RecoveryCodes
	out.Codes, enable.RecoveryCodes = auth.RecoveryCodes(u.Name, seed)
	// The fingerprints in this file omit the password, which would be much faster to guess from them than from its hash.
	if _, err := c.Propose(enable, rest.Confidential{Content: in.Secret + in.Code}); err != nil {
		return err
	}
	return c.Reply(http.StatusCreated, out)
}

// confirmBothFactors verifies the password in the request's body and checks its code, which it also returns.
func (s *Handlers) confirmBothFactors(c *rest.Call) (u *fsm.User, code string, proof *fsm.TOTPProof, err error) {
	var in api.TOTPConfirm
	if err := c.DecodeJSON(&in); err != nil {
		return nil, "", nil, err
	}
	if u, err = s.confirmPassword(c, in.Password); err != nil {
		return nil, "", nil, err
	}
	proof, err = s.checkCode(c, u, in.Code)
	return u, in.Code, proof, err
}

func (s *Handlers) RegenerateRecoveryCodes(c *rest.Call) error {
	u, code, proof, err := s.confirmBothFactors(c)
	if err != nil {
		return err
	}
	seed, err := c.NewSecret("recovery codes " + code)
	if err != nil {
		return err
	}
	codes, hashes := auth.RecoveryCodes(u.Name, seed)
	if _, err := c.Propose(fsm.TOTPRecoveryCodes{Name: u.Name, Password: u.Password, Proof: proof, RecoveryCodes: hashes}, rest.Confidential{Content: code}); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, api.RecoveryCodes{Codes: codes})
}

func (s *Handlers) DisableTOTP(c *rest.Call) error {
	u, code, proof, err := s.confirmBothFactors(c)
	if err != nil {
		return err
	}
	if _, err := c.Propose(fsm.TOTPDisable{Name: u.Name, Password: u.Password, Proof: proof}, rest.Confidential{Content: code}); err != nil {
		return err
	}
	return c.Empty()
}

func (s *Handlers) ResetTOTP(c *rest.Call) error {
	u, err := s.managedUser(c)
	switch {
	case err != nil:
		return err
	case u == nil:
		return fsm.NotFound("user", c.Param("name"))
	case u.Name == c.Token.User:
		return errs.New(errs.Forbidden, "you cannot reset your own two-factor authentication").
			WithHint("run kontiki totp disable, or ask another administrator to reset it. If you are the only administrator, retry with an admin token created on a node: sudo kontiki token create <name> --data <data directory>")
	}
	return c.Submit(fsm.TOTPReset{Name: u.Name, Had: u.Grants})
}
