package fsm

import (
	"bytes"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// SecretKey sets the key that encrypts new secrets. The proposer has already distributed the key to a majority of the nodes.
type SecretKey struct {
	Key string `cbor:"key"` // key ID
}

// Kind implements Body.
func (SecretKey) Kind() Kind { return "secret.key" }

// SecretReseal replaces one object's encrypted values with the same values encrypted under the current key. A value
// whose ciphertext no longer matches Old is left unchanged.
type SecretReseal struct {
	// Object is one of project:<name>, deployment:<id>, attaching:<id> for the database that a deployment adds,
	// credential:<name>, hook:<project>, certificate:<name>,
	// channel:<name>, snapshots:<project>, previews:<project>, totp:<user>, trash:<id>, group:<project>/<service>, acme: for the ACME account, sso: for the single sign-on client, or
	// authority:<fingerprint> for a cluster CA.
	Object string   `cbor:"object"`
	Values []Reseal `cbor:"values"`
}

// Reseal is one value of SecretReseal.
type Reseal struct {
	Name string `cbor:"name,omitempty"` // variable name; "" for the object's only secret
	Old  Sealed `cbor:"old"`
	New  Sealed `cbor:"new"`
}

// Kind implements Body.
func (SecretReseal) Kind() Kind { return "secret.reseal" }

func init() {
	register(true, applySecretKey, func(b SecretKey) string { return b.Key })
	register(false, applySecretReseal, func(b SecretReseal) string { return b.Object })
}

var keyForm = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// CheckKeyID validates the ID of an encryption key, which is used as a file name.
func CheckKeyID(id string) error {
	if keyForm.MatchString(id) {
		return nil
	}
	return errs.New(errs.BadCommand, "invalid key ID %q", clip(id))
}

func applySecretKey(t *tx, _ Command, b SecretKey) (any, error) {
	if err := CheckKeyID(b.Key); err != nil {
		return nil, err
	}
	old := t.state().Cluster()
	if old == nil {
		return nil, notFound("cluster", "")
	}
	if old.SecretKey == b.Key {
		return nil, nil
	}
	c := *old
	c.SecretKey = b.Key
	put(t, tableCluster, &c, &c.Indexes)
	return nil, nil
}

// sealedSince maps the object types of SecretReseal to the level that introduced them. The other types exist at every
// level.
var sealedSince = map[string]Level{"certificate": Level5, "acme": Level5, "channel": Level6, "authority": Level7, "snapshots": Level8, "previews": Level8, "totp": Level8, "sso": Level8, "trash": Level9, "attaching": Level9, "group": Level9}

func (b SecretReseal) check(s *State) error {
	c := s.Cluster()
	if c == nil {
		return notFound("cluster", "")
	}
	for _, v := range b.Values {
		if err := v.New.check("values", v.Name); err != nil {
			return err
		}
		if v.New.Key != c.SecretKey {
			return errs.New(errs.StaleReport, "the encryption key has changed: secrets must be encrypted with key %q, not %q", c.SecretKey, v.New.Key)
		}
	}
	return nil
}

func applySecretReseal(t *tx, _ Command, b SecretReseal) (any, error) {
	s := t.state()
	if err := b.check(s); err != nil {
		return nil, err
	}
	table, name, _ := strings.Cut(b.Object, ":")
	if t.level() < sealedSince[table] {
		table = "" // below its level, treat the type as unknown, as older versions do
	}
	switch table {
	case "project":
		if p := s.Project(name); p != nil {
			c := *p
			if env, changed := b.env(p.Env); changed {
				c.Env = env
				put(t, tableProjects, &c, &c.Indexes)
			}
			return nil, nil
		}
	case "deployment":
		if d := s.Deployment(name); d != nil {
			if env, changed := b.env(d.Spec.Env); changed {
				c := d.clone()
				c.Spec.Env = env
				put(t, tableDeployments, c, &c.Indexes)
			}
			return nil, nil
		}
	case "attaching":
		if d := s.Deployment(name); d != nil {
			if d.Database != nil {
				c, change := d.clone(), *d.Database
				change.Spec.Env, _ = b.env(change.Spec.Env)
				c.Database = &change
				put(t, tableDeployments, c, &c.Indexes)
			}
			return nil, nil
		}
	case "trash":
		if e := s.TrashEntry(name); e != nil {
			c := *e
			if e.SnapshotKey != nil {
				c.SnapshotKey = new(*e.SnapshotKey)
			}
			if env, changed := b.env(e.Env); c.SnapshotKey != nil && b.only(c.SnapshotKey) || changed {
				c.Env = env
				put(t, tableTrash, &c, &c.Indexes)
			}
			return nil, nil
		}
	case "group":
		project, service, _ := strings.Cut(name, "/")
		if g := s.DatabaseGroup(project, service); g != nil {
			if c := *g; b.only(&c.Secret) {
				t.putGroup(&c)
			}
			return nil, nil
		}
	case "credential":
		if x := s.Credential(name); x != nil {
			c := *x
			if b.only(&c.Secret) {
				put(t, tableCredentials, &c, &c.Indexes)
			}
			return nil, nil
		}
	case "hook":
		if p := s.Project(name); p != nil && p.Hook != nil {
			c, h := *p, *p.Hook
			if c.Hook = &h; b.only(&h.Secret) {
				put(t, tableProjects, &c, &c.Indexes)
			}
			return nil, nil
		}
	case "snapshots":
		if p := s.Project(name); p != nil && p.SnapshotKey != nil {
			c, key := *p, *p.SnapshotKey
			if c.SnapshotKey = &key; b.only(&key) {
				put(t, tableProjects, &c, &c.Indexes)
			}
			return nil, nil
		}
	case "previews":
		if v, err := t.previewsOf(name); err == nil {
			var changed bool
			if v.Env, changed = b.env(v.Env); changed {
				t.putPreviews(name, v)
			}
			return nil, nil
		}
	case "channel":
		if c := s.Channel(name); c != nil {
			next := *c
			var changed bool
			if next.Secrets, changed = b.env(c.Secrets); changed {
				put(t, tableChannels, &next, &next.Indexes)
			}
			return nil, nil
		}
	case "sso":
		if b.resealSSO(t) {
			return nil, nil
		}
	case "totp":
		if b.resealTOTP(t, name) {
			return nil, nil
		}
	case "authority":
		if b.resealAuthority(t, name) {
			return nil, nil
		}
	case "certificate", "acme":
		if b.resealHTTPS(t, table, name) {
			return nil, nil
		}
	default:
		return nil, errs.New(errs.BadCommand, "cannot re-encrypt %q: no such object has encrypted values", clip(b.Object))
	}
	return nil, notFound("object", b.Object)
}

// resealAuthority replaces a CA's encrypted key, and reports whether the CA exists.
func (b SecretReseal) resealAuthority(t *tx, fingerprint string) bool {
	next := *t.state().Cluster()
	i := slices.IndexFunc(next.Authorities, func(a Authority) bool { return a.Fingerprint == fingerprint })
	if i < 0 {
		return false
	}
	next.Authorities = slices.Clone(next.Authorities)
	if b.only(&next.Authorities[i].Key) {
		put(t, tableCluster, &next, &next.Indexes)
	}
	return true
}

// resealHTTPS replaces the encrypted key of a certificate or of the ACME account, and reports whether that object
// exists.
func (b SecretReseal) resealHTTPS(t *tx, table, name string) bool {
	s := t.state()
	if table == "certificate" {
		x := s.Certificate(name)
		if x == nil || !x.Issued() {
			return false
		}
		if c := *x; b.only(&c.Key) {
			put(t, tableCertificates, &c, &c.Indexes)
		}
		return true
	}
	cluster := s.Cluster()
	if cluster == nil || cluster.ACME == nil {
		return false
	}
	next, account := *cluster, *cluster.ACME
	if next.ACME = &account; b.only(&account.Key) {
		put(t, tableCluster, &next, &next.Indexes)
	}
	return true
}

// env returns the variables with the re-encrypted values substituted, and reports whether any value changed. Only
// values that still match Old are replaced.
func (b SecretReseal) env(env map[string]Sealed) (map[string]Sealed, bool) {
	out, changed := maps.Clone(env), false
	for _, v := range b.Values {
		if now, ok := out[v.Name]; ok && now.equal(v.Old) {
			out[v.Name], changed = v.New, true
		}
	}
	return out, changed
}

// only replaces an object's single secret, *now, with the new value if the secret still matches Old. It reports whether the
// secret was replaced.
func (b SecretReseal) only(now *Sealed) bool {
	for _, v := range b.Values {
		if v.Name == "" && now.equal(v.Old) {
			*now = v.New
			return true
		}
	}
	return false
}

func (v Sealed) equal(other Sealed) bool { return v.Key == other.Key && bytes.Equal(v.Box, other.Box) }
