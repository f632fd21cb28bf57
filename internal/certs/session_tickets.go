package certs

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"strconv"
	"sync"
	"time"
)

// tickets encrypts TLS session tickets with keys derived from a cluster-wide secret and the date, so that any node can
// resume a session started on another.
type tickets struct {
	secret func() ([]byte, error)

	mu   sync.Mutex
	from []byte // the secret of keys
	day  int64
	keys *tls.Config // holds the keys for today, yesterday and tomorrow
}

// of returns the configuration that holds the ticket keys for now.
func (t *tickets) of(now time.Time) (*tls.Config, error) {
	secret, err := t.secret()
	if err != nil {
		return nil, err
	}
	day := now.Unix() / (24 * 60 * 60)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.keys == nil || t.day != day || !bytes.Equal(t.from, secret) {
		t.from, t.day, t.keys = secret, day, &tls.Config{MinVersion: tls.VersionTLS12}
		t.keys.SetSessionTicketKeys([][32]byte{t.key(day), t.key(day - 1), t.key(day + 1)}) // the first key encrypts new tickets; all keys decrypt
	}
	return t.keys, nil
}

func (t *tickets) key(day int64) (key [32]byte) {
	h := hmac.New(sha256.New, t.from)
	h.Write(strconv.AppendInt(nil, day, 10))
	copy(key[:], h.Sum(nil))
	return key
}

func (t *tickets) wrap(cs tls.ConnectionState, s *tls.SessionState) ([]byte, error) {
	keys, err := t.of(time.Now())
	if err != nil {
		return nil, err
	}
	return keys.EncryptTicket(cs, s)
}

func (t *tickets) unwrap(ticket []byte, cs tls.ConnectionState) (*tls.SessionState, error) {
	keys, err := t.of(time.Now())
	if err != nil {
		return nil, err
	}
	return keys.DecryptTicket(ticket, cs)
}
