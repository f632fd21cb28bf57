package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// CertificateOrdered is the leader's assignment of a certificate order to a node. Attempt must be one more than the
// certificate's last attempt, so that two leaders cannot both assign an order.
type CertificateOrdered struct {
	Name    string `cbor:"name"`
	Node    string `cbor:"node"`
	Attempt uint64 `cbor:"attempt"`
}

// Kind implements Body.
func (CertificateOrdered) Kind() Kind { return "certificate.order" }

// CertificateChallenge publishes the ACME challenges of the current order, so that every node can respond to them.
type CertificateChallenge struct {
	Name       string      `cbor:"name"`
	Attempt    uint64      `cbor:"attempt"`
	Challenges []Challenge `cbor:"challenges"`
}

// Kind implements Body.
func (CertificateChallenge) Kind() Kind { return "certificate.challenge" }

// Issued is a certificate with its key, as issued by the CA or uploaded by a user.
type Issued struct {
	Chain     []byte   `cbor:"chain"` // PEM, the leaf first
	Key       Sealed   `cbor:"key"`
	Hosts     []string `cbor:"hosts"`
	Issuer    string   `cbor:"issuer"`
	NotBefore Time     `cbor:"not_before"`
	NotAfter  Time     `cbor:"not_after"`
}

// CertificateReport records the result of a certificate order. On success, Issued holds the certificate. On failure, Message
// holds the error.
type CertificateReport struct {
	Name    string  `cbor:"name"`
	Attempt uint64  `cbor:"attempt"`
	Issued  *Issued `cbor:"issued,omitempty"`
	// Directory is the ACME directory of the CA that issued the certificate.
	Directory string `cbor:"directory,omitempty" level:"8"`
	Message   string `cbor:"message,omitempty"`
	Hint      string `cbor:"hint,omitempty"`
	// Refused means that the CA rejected the order.
	Refused bool `cbor:"refused,omitempty"`
	// RetryAfter is the delay before the next attempt for this certificate. PauseAll is how long the CA accepts no
	// orders at all.
	RetryAfter Millis `cbor:"retry_after,omitempty"`
	PauseAll   Millis `cbor:"pause_all,omitempty"`
}

// Kind implements Body.
func (CertificateReport) Kind() Kind { return "certificate.report" }

// CertificateSet stores an uploaded certificate, replacing any certificate with that name.
type CertificateSet struct {
	Name   string `cbor:"name"`
	Issued Issued `cbor:"issued"`
	// ClusterWide and Projects are the certificate's scope; see Certificate.
	ClusterWide bool     `cbor:"cluster_wide,omitempty" level:"8"`
	Projects    []string `cbor:"projects,omitempty" level:"8"`
}

// Kind implements Body.
func (CertificateSet) Kind() Kind { return "certificate.set" }

// CertificateRemove removes a certificate. A new one is ordered if a project still uses its host.
type CertificateRemove struct {
	Name string `cbor:"name"`
}

// Kind implements Body.
func (CertificateRemove) Kind() Kind { return "certificate.remove" }

// CertificateVouch records that a project approved an unconfigured host through on-demand TLS. The host then routes to
// the project and gets a certificate.
type CertificateVouch struct {
	Host    string `cbor:"host"`
	Project string `cbor:"project"`
}

// Kind implements Body.
func (CertificateVouch) Kind() Kind { return "certificate.vouch" }

// ACMEAccountSet stores the cluster's account at an ACME CA. It is rejected if the cluster already has an account at
// that CA.
type ACMEAccountSet struct {
	Account ACMEAccount `cbor:"account"`
}

// Kind implements Body.
func (ACMEAccountSet) Kind() Kind { return "acme.account" }

// Limits on certificates. Each on-demand TLS host counts as one certificate. If a project approves every host, anyone can
// add such hosts, so these hosts have a lower limit, maxCustomers, that leaves room for configured domains.
const (
	MaxCertificates = 10_000
	maxCustomers    = MaxCertificates - 1000
	maxChain        = 64 << 10
	maxChallenges   = 10
	maxKeyAuth      = 1024
	maxOrderText    = 2000
	maxRetry        = Longest
)

func init() {
	registerAt(Level5, false, applyCertificateOrdered, func(b CertificateOrdered) string { return b.Name })
	registerAt(Level5, false, applyCertificateChallenge, func(b CertificateChallenge) string { return b.Name })
	registerAt(Level5, true, applyCertificateReport, func(b CertificateReport) string { return b.Name })
	registerAt(Level5, true, applyCertificateSet, func(b CertificateSet) string { return b.Name })
	registerAt(Level5, true, applyCertificateRemove, func(b CertificateRemove) string { return b.Name })
	registerAt(Level5, true, applyCertificateVouch, func(b CertificateVouch) string { return b.Host })
	registerAt(Level5, true, applyACMEAccountSet, func(b ACMEAccountSet) string { return b.Account.Directory })
}

// CheckCertificateName returns an error unless name is a host name or *.<domain>.
func CheckCertificateName(name string) error {
	if CheckDomain(strings.TrimPrefix(name, "*.")) == nil {
		return nil
	}
	return invalid("name", "%q is not a valid host name for a certificate", clip(name)).WithHint("use a lowercase host name such as shop.example.org, or *.example.org")
}

func (i Issued) check(name string) error {
	switch {
	case len(i.Chain) == 0 || len(i.Chain) > maxChain:
		return invalid("chain", "the certificate for %s has an invalid size of %d bytes", clip(name), len(i.Chain)).WithHint("the chain must have 1 to %d bytes", maxChain)
	case len(i.Hosts) == 0 || len(i.Hosts) > 100:
		return invalid("chain", "the certificate for %s has an invalid number of hosts: %d", clip(name), len(i.Hosts)).WithHint("use a certificate with 1 to 100 hosts")
	case i.NotAfter <= i.NotBefore:
		return invalid("chain", "the certificate for %s expires before it becomes valid", clip(name))
	case len(i.Issuer) > 1000 || !Printable(i.Issuer):
		return invalid("chain", "the certificate for %s has an invalid issuer name", clip(name))
	}
	for _, h := range i.Hosts {
		if CheckCertificateName(h) != nil {
			return invalid("chain", "the certificate for %s lists the invalid host name %q", clip(name), clip(h))
		}
	}
	return i.Key.check("key", "the certificate of "+name)
}

func (i Issued) into(c *Certificate) {
	c.Chain, c.Key, c.Hosts, c.Issuer, c.NotBefore, c.NotAfter = i.Chain, i.Key, i.Hosts, i.Issuer, i.NotBefore, i.NotAfter
}

// certificate returns a copy of the named certificate, or a new one if it does not exist.
func (t *tx) certificate(name string) (*Certificate, error) {
	if err := CheckCertificateName(name); err != nil {
		return nil, err
	}
	if old := t.state().Certificate(name); old != nil {
		c := *old
		c.UpdatedAt = t.now
		return &c, nil
	}
	if count(t.state().Certificates()) >= MaxCertificates {
		return nil, errs.New(errs.Conflict, "the limit of %d certificates is reached", MaxCertificates).WithHint("remove unused certificates with: kontiki certificate remove")
	}
	return &Certificate{Name: name, CreatedAt: t.now, UpdatedAt: t.now}, nil
}

func applyCertificateOrdered(t *tx, _ Command, b CertificateOrdered) (any, error) {
	c, err := t.certificate(b.Name)
	switch {
	case err != nil:
		return nil, err
	case t.state().Node(b.Node) == nil:
		return nil, notFound("node", b.Node)
	case c.Own:
		return nil, errs.New(errs.Conflict, "%s already has an uploaded certificate", b.Name)
	case b.Attempt != c.Order.Attempt+1:
		return nil, errs.New(errs.StaleReport, "attempt %d to obtain a certificate for %s was already started", c.Order.Attempt, b.Name)
	}
	c.Order = CertificateOrder{Attempt: b.Attempt, Node: b.Node, At: t.now, Failures: c.Order.Failures, Refusals: c.Order.Refusals, Message: c.Order.Message, Hint: c.Order.Hint}
	put(t, tableCertificates, c, &c.Indexes)
	return nil, nil
}

// ordered returns a copy of a certificate, or an error unless the given attempt is the order that is currently in progress.
func (t *tx) ordered(name string, attempt uint64) (*Certificate, error) {
	old := t.state().Certificate(name)
	if old == nil {
		return nil, notFound("certificate", name)
	}
	if old.Order.Node == "" || old.Order.Attempt != attempt {
		return nil, errs.New(errs.StaleReport, "the certificate order for %s has already finished or been retried; ignoring the result of attempt %d", clip(name), attempt)
	}
	c := *old
	c.UpdatedAt = t.now
	return &c, nil
}

func applyCertificateChallenge(t *tx, _ Command, b CertificateChallenge) (any, error) {
	c, err := t.ordered(b.Name, b.Attempt)
	if err != nil {
		return nil, err
	}
	if len(b.Challenges) > maxChallenges {
		return nil, invalid("challenges", "too many ACME challenges: %d", len(b.Challenges))
	}
	for _, x := range b.Challenges {
		if x.Token == "" || len(x.Token) > maxKeyAuth || len(x.KeyAuthorization) > maxKeyAuth || !Printable(x.Token) || !Printable(x.KeyAuthorization) {
			return nil, invalid("challenges", "the ACME challenge for %s is invalid", b.Name)
		}
	}
	c.Order.Challenges = b.Challenges
	put(t, tableCertificates, c, &c.Indexes)
	return nil, nil
}

func applyCertificateReport(t *tx, _ Command, b CertificateReport) (any, error) {
	c, err := t.ordered(b.Name, b.Attempt)
	if err != nil {
		return nil, err
	}
	if b.RetryAfter < 0 || b.RetryAfter > maxRetry || b.PauseAll < 0 || b.PauseAll > maxRetry || len(b.Message)+len(b.Hint) > maxOrderText || len(b.Directory) > maxPath || !Printable(b.Directory) {
		return nil, errs.New(errs.BadCommand, "the certificate order report for %s is invalid", b.Name)
	}
	done := CertificateOrder{Attempt: b.Attempt}
	if b.Issued != nil {
		if err := b.Issued.check(b.Name); err != nil {
			return nil, err
		}
		b.Issued.into(c)
		c.Directory = b.Directory
	} else {
		done.At, done.Failures, done.Refusals = t.now, c.Order.Failures+1, c.Order.Refusals
		done.Message, done.Hint, done.Retry = b.Message, b.Hint, t.now+Time(b.RetryAfter)
		if b.Refused {
			done.Refusals++
		}
	}
	c.Order = done
	put(t, tableCertificates, c, &c.Indexes)
	if cluster := t.state().Cluster(); b.PauseAll > 0 && cluster != nil {
		next := *cluster
		next.ACMEPause = &ACMEPause{At: t.now, For: b.PauseAll}
		put(t, tableCluster, &next, &next.Indexes)
	}
	return nil, nil
}

func applyCertificateSet(t *tx, _ Command, b CertificateSet) (any, error) {
	c, err := t.certificate(b.Name)
	if err != nil {
		return nil, err
	}
	if err := b.Issued.check(b.Name); err != nil {
		return nil, err
	}
	for _, project := range b.Projects {
		if err := CheckName("project", project); err != nil {
			return nil, err
		}
	}
	b.Issued.into(c)
	c.ClusterWide, c.Projects, c.Directory = b.ClusterWide, b.Projects, ""
	c.Own, c.Order = true, CertificateOrder{Attempt: c.Order.Attempt}
	put(t, tableCertificates, c, &c.Indexes)
	return nil, nil
}

func applyCertificateRemove(t *tx, _ Command, b CertificateRemove) (any, error) {
	c := t.state().Certificate(b.Name)
	if c == nil {
		return nil, notFound("certificate", b.Name)
	}
	if c.Order.Node == "" {
		drop(t, tableCertificates, c.Name, c)
		return nil, nil
	}
	// A node is still working on the order. Keep the attempt number, so that the node's report is not mistaken for a report
	// on the next order.
	next := &Certificate{Name: c.Name, Order: CertificateOrder{Attempt: c.Order.Attempt}, CreatedAt: t.now, UpdatedAt: t.now, Indexes: c.Indexes}
	put(t, tableCertificates, next, &next.Indexes)
	return nil, nil
}

func applyCertificateVouch(t *tx, _ Command, b CertificateVouch) (any, error) {
	s := t.state()
	if err := CheckDomain(b.Host); err != nil {
		return nil, err
	}
	p := s.Project(b.Project)
	switch {
	case p == nil:
		return nil, notFound("project", b.Project)
	case s.ProjectByDomain(b.Host) != nil:
		return nil, errs.New(errs.Exists, "%s is already a domain of project %q", b.Host, s.ProjectByDomain(b.Host).Name)
	case b.Host == s.Settings().BaseDomain || strings.HasSuffix(b.Host, "."+s.Settings().BaseDomain) || b.Host == s.Settings().APIDomain:
		return nil, errs.New(errs.Exists, "%s is reserved for the cluster", b.Host)
	}
	if t.has(feature.DomainOwnership) {
		if err := cmp.Or(s.checkReserved(b.Project, b.Host), s.CheckDomainClaim(b.Project, b.Host), s.checkWildcardClaim(b.Project, b.Host)); err != nil {
			return nil, err
		}
	}
	c, err := t.certificate(b.Host)
	switch {
	case err != nil:
		return nil, err
	case c.Project != "" && c.Project != b.Project:
		return nil, errs.New(errs.Exists, "%s is already a customer domain of project %q", b.Host, c.Project)
	case c.Project == "" && t.customers() >= maxCustomers:
		return nil, errs.New(errs.Conflict, "the limit of %d customer domains is reached", maxCustomers).WithHint("remove unused certificates with: kontiki certificate remove")
	}
	c.Project = b.Project
	put(t, tableCertificates, c, &c.Indexes)
	return nil, nil
}

// customers returns the number of on-demand TLS hosts.
func (t *tx) customers() int {
	n := 0
	for c := range t.state().Certificates() {
		if c.Project != "" {
			n++
		}
	}
	return n
}

// releaseCustomers detaches a project's on-demand TLS hosts, so that a later project with the same name does not
// inherit them. Their certificates are removed later, like all unused ones.
func (t *tx) releaseCustomers(project string) {
	for _, c := range collect(t.state().Certificates()) {
		if c.Project == project {
			next := *c
			next.Project, next.UpdatedAt = "", t.now
			put(t, tableCertificates, &next, &next.Indexes)
		}
	}
}

// switchCA updates the certificates when the ACME directory changes from former to a new one. Certificates issued below
// Level8 have no recorded directory, so it sets theirs to former. It also ends all retry delays, which applied only to
// the previous CA.
func (t *tx) switchCA(former string) {
	for _, c := range collect(t.state().Certificates()) {
		next := *c
		if next.Order.Retry = min(c.Order.Retry, c.Order.At); c.Issued() && !c.Own && c.Directory == "" {
			next.Directory = former
		}
		if next.Order.Retry != c.Order.Retry || next.Directory != c.Directory {
			put(t, tableCertificates, &next, &next.Indexes)
		}
	}
}

// retryWildcards ends the retry delays of wildcard certificates, after a change of the DNS credential.
func (t *tx) retryWildcards() {
	for _, c := range collect(t.state().Certificates()) {
		if IsWildcard(c.Name) && c.Order.Retry > c.Order.At {
			next := *c
			next.Order.Retry = c.Order.At
			put(t, tableCertificates, &next, &next.Indexes)
		}
	}
}

func applyACMEAccountSet(t *tx, _ Command, b ACMEAccountSet) (any, error) {
	c := t.state().Cluster()
	a := b.Account
	switch {
	case c == nil:
		return nil, notFound("cluster", "")
	case a.Directory == "" || a.URL == "" || max(len(a.Directory), len(a.URL), len(a.Email)) > maxPath || slices.ContainsFunc([]string{a.Directory, a.URL, a.Email}, func(s string) bool { return !Printable(s) }):
		return nil, errs.New(errs.BadCommand, "the ACME account has an invalid URL")
	case c.ACME != nil && c.ACME.Directory == a.Directory && c.ACME.Email == a.Email:
		return nil, errs.New(errs.Exists, "an ACME account at %s already exists", a.Directory)
	}
	if err := a.Key.check("key", "the account"); err != nil {
		return nil, err
	}
	next := *c
	next.ACME = &a
	put(t, tableCluster, &next, &next.Indexes)
	return nil, nil
}
