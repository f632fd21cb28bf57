package certs

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// orderTime bounds one order, so that it ends before the leader gives it to another node.
const orderTime = orderLimit - 30*time.Second

// order gets a certificate from the authority.
func (c *Certs) order(ctx context.Context, of *fsm.Certificate) (*fsm.Issued, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTime)
	defer cancel()
	if err := c.mayOrder(ctx, of); err != nil {
		return nil, err
	}
	ca, err := authorityOf(c.cfg.State().Settings())
	if err != nil {
		return nil, err
	}
	defer ca.close()
	issued, err := c.orderFrom(ctx, ca, of)
	if err != nil {
		r := &refusal{error: err, directory: ca.Directory, wait: time.Duration(ca.wait.Load()), down: ca.down.Load()}
		if problem := (acme.Problem{}); errors.As(err, &problem) && notReached(problem) {
			r.elsewhere = c.elsewhere(ctx, of.Name)
		}
		return nil, r
	}
	return issued, nil
}

func (c *Certs) orderFrom(ctx context.Context, ca *authority, of *fsm.Certificate) (*fsm.Issued, error) {
	account, err := c.account(ctx, ca)
	if err != nil {
		return nil, err
	}
	if err := fault.Point("certs.order.before"); err != nil {
		return nil, err
	}
	account, order, err := c.newOrder(ctx, ca, account, of)
	if err != nil {
		return nil, err
	}
	if err := fault.Point("certs.order.after"); err != nil {
		return nil, err
	}
	for _, url := range order.Authorizations {
		if err := c.authorize(ctx, ca, account, of, url); err != nil {
			return nil, err
		}
	}
	return c.finalize(ctx, ca, account, of.Name, order)
}

// newOrder places the order. An authority that has lost its accounts gets the same one again; a renewal says what it replaces, which
// exempts it from some authorities' limits.
func (c *Certs) newOrder(ctx context.Context, ca *authority, account acme.Account, of *fsm.Certificate) (acme.Account, acme.Order, error) {
	want := acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: of.Name}}}
	if dir, err := ca.GetDirectory(ctx); err == nil && dir.RenewalInfo != "" && of.Issued() && !of.Own {
		if leaf, err := leafOf(of.Chain); err == nil {
			want.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // without it the order is a plain one
		}
	}
	for {
		order, err := ca.NewOrder(ctx, account, want)
		var problem acme.Problem
		switch {
		case !errors.As(err, &problem):
			return account, order, err
		case problem.Type == acme.ProblemTypeAccountDoesNotExist && account.Status != "":
			if account, err = c.register(ctx, ca, account.PrivateKey); err != nil {
				return account, order, err
			}
			account.Status = "" // it is not made a second time
		case want.Replaces != "" && problem.Type != acme.ProblemTypeRateLimited:
			want.Replaces = ""
		default:
			return account, order, err
		}
	}
}

// authorize has the authority see that the name is the cluster's.
func (c *Certs) authorize(ctx context.Context, ca *authority, account acme.Account, of *fsm.Certificate, url string) error {
	authorization, err := ca.GetAuthorization(ctx, account, url)
	if err != nil || authorization.Status == acme.StatusValid {
		return err
	}
	challenge, err := choose(authorization.Challenges, of)
	if err != nil {
		return err
	}
	if err := fault.Point("certs.challenge.before"); err != nil {
		return err
	}
	if challenge.Type == acme.ChallengeTypeDNS01 {
		done, err := c.publish(ctx, challenge)
		if err != nil {
			return err
		}
		defer done()
	} else if err := c.commit(ctx, fsm.CertificateChallenge{Name: of.Name, Attempt: of.Order.Attempt,
		Challenges: []fsm.Challenge{{Token: challenge.Token, KeyAuthorization: challenge.KeyAuthorization}}}); err != nil {
		return err
	}
	if err := fault.Point("certs.challenge.after"); err != nil {
		return err
	}
	if _, err := ca.InitiateChallenge(ctx, account, challenge); err != nil {
		return err
	}
	_, err = ca.PollAuthorization(ctx, account, authorization)
	return err
}

// choose takes the challenge to answer. After a refusal it is the other one, for a firewall may let only one of them through.
func choose(offered []acme.Challenge, of *fsm.Certificate) (acme.Challenge, error) {
	kinds := []string{acme.ChallengeTypeHTTP01, acme.ChallengeTypeTLSALPN01}
	if of.Order.Refusals%2 == 1 {
		kinds[0], kinds[1] = kinds[1], kinds[0]
	}
	if strings.HasPrefix(of.Name, "*.") {
		kinds = []string{acme.ChallengeTypeDNS01}
	}
	for _, kind := range kinds {
		for _, x := range offered {
			if x.Type == kind {
				return x, nil
			}
		}
	}
	return acme.Challenge{}, fmt.Errorf("the authority offers none of the challenges %s", strings.Join(kinds, " and "))
}

// finalize makes the certificate's key, and gets the certificate.
func (c *Certs) finalize(ctx context.Context, ca *authority, account acme.Account, name string, order acme.Order) (*fsm.Issued, error) {
	key, text, err := newKey()
	if err != nil {
		return nil, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	if err != nil {
		return nil, err
	}
	sealed, err := c.cfg.Seal(ctx, scopeCertificate(name), text) // before the authority counts the certificate
	if err != nil {
		return nil, err
	}
	if err := fault.Point("certs.finalize.before"); err != nil {
		return nil, err
	}
	if order, err = ca.FinalizeOrder(ctx, account, order, csr); err != nil {
		return nil, err
	}
	chains, err := ca.GetCertificateChain(ctx, account, order.Certificate)
	if err != nil {
		return nil, err
	}
	if err := fault.Point("certs.finalize.after"); err != nil {
		return nil, err
	}
	if len(chains) == 0 {
		return nil, errors.New("the authority has issued a certificate and gives none")
	}
	leaf, err := leafOf(chains[0].ChainPEM)
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(leaf.PublicKey) || leaf.VerifyHostname(strings.Replace(name, "*", "x", 1)) != nil {
		return nil, errors.New("the authority has issued a certificate for something else")
	}
	issuer := leaf.Issuer.CommonName
	if len(leaf.Issuer.Organization) > 0 {
		issuer = leaf.Issuer.Organization[0] + " " + issuer
	}
	return &fsm.Issued{Chain: chains[0].ChainPEM, Key: sealed, Hosts: []string{name}, Issuer: strings.TrimSpace(issuer),
		NotBefore: fsm.Time(leaf.NotBefore.UnixMilli()), NotAfter: fsm.Time(leaf.NotAfter.UnixMilli())}, nil
}

func leafOf(chain []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(chain)
	if block == nil {
		return nil, errors.New("the certificate is no PEM")
	}
	return x509.ParseCertificate(block.Bytes)
}

// scopeCertificate is what a certificate's key is sealed for.
func scopeCertificate(name string) string { return "certificate/" + name }
