// Package notifytest provides notification receivers for tests.
package notifytest

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"slices"
	"strings"
	"sync"
	"testing"
)

// SMTP is a test mail server (RFC 5321) with STARTTLS or implicit TLS, and PLAIN authentication.
type SMTP struct {
	T          testing.TB
	Encryption *tls.Config
	AtOnce     bool   // implicit TLS
	Plain      bool   // no TLS at all
	Login      string // required user:password; "" for none
	Refuses    string // a recipient to reject
	Greylists  string // a recipient to reject temporarily, twice
	HangsUp    bool   // disconnect right after accepting a message

	mu        sync.Mutex
	mail      []*mail.Message
	deferrals int
	accepted  []string
}

// Serve starts the server and returns its address.
func (s *SMTP) Serve() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.T.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				if s.AtOnce {
					conn = tls.Server(conn, s.Encryption)
				}
				s.talk(conn, s.AtOnce)
			})
		}
	})
	s.T.Cleanup(func() { _ = l.Close(); wg.Wait() })
	return l.Addr().String()
}

func (s *SMTP) talk(conn net.Conn, encrypted bool) {
	in, known := bufio.NewReader(conn), s.Login == ""
	say := func(format string, args ...any) { fmt.Fprintf(conn, format+"\r\n", args...) }
	say("220 mail.example.org")
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		switch verb, rest, _ := strings.Cut(strings.TrimSpace(line), " "); strings.ToUpper(verb) {
		case "EHLO":
			s.greet(say, encrypted)
		case "STARTTLS":
			say("220 go ahead")
			s.talkOn(tls.Server(conn, s.Encryption))
			return
		case "AUTH":
			secret, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(rest, "PLAIN "))
			if known = string(secret) == "\x00"+strings.Replace(s.Login, ":", "\x00", 1); !known {
				say("535 wrong login %s", secret)
				continue
			}
			say("235 welcome")
		case "RCPT":
			if s.Refuses != "" && strings.Contains(rest, s.Refuses) || !known {
				say("550 no such user here")
				continue
			}
			if !s.accept(rest) {
				say("450 greylisted, try again later")
				continue
			}
			say("250 ok")
		case "DATA":
			say("354 go ahead")
			if s.take(in); s.HangsUp {
				say("250 taken")
				return
			}
			say("250 taken")
		case "QUIT":
			say("221 bye")
			return
		default:
			say("250 ok")
		}
	}
}

// talkOn restarts the session after STARTTLS, without a greeting.
func (s *SMTP) talkOn(conn net.Conn) { s.talk(&greeted{Conn: conn}, true) }

// greeted drops the first line that the server writes.
type greeted struct {
	net.Conn
	done bool
}

func (g *greeted) Write(b []byte) (int, error) {
	if !g.done {
		g.done = true
		return len(b), nil
	}
	return g.Conn.Write(b)
}

func (s *SMTP) greet(say func(string, ...any), encrypted bool) {
	say("250-mail.example.org")
	if !encrypted && !s.Plain {
		say("250-STARTTLS")
	}
	if s.Login != "" && (encrypted || s.Plain) {
		say("250-AUTH PLAIN")
	}
	say("250 8BITMIME")
}

func (s *SMTP) take(in *bufio.Reader) {
	var content bytes.Buffer
	for {
		line, err := in.ReadString('\n')
		if err != nil || line == ".\r\n" {
			break
		}
		content.WriteString(strings.TrimPrefix(line, "."))
	}
	m, err := mail.ReadMessage(&content)
	if err != nil {
		s.T.Errorf("cannot parse the email: %v", err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mail = append(s.mail, m)
}

// Received returns the emails received so far.
func (s *SMTP) Received() []*mail.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mail
}

// Alternatives returns an email's text and HTML parts.
func Alternatives(t testing.TB, m *mail.Message) (plain, html string) {
	t.Helper()
	_, params, err := mime.ParseMediaType(m.Header.Get("Content-Type"))
	if err != nil {
		t.Fatal(err)
	}
	parts := multipart.NewReader(m.Body, params["boundary"])
	for range 2 {
		p, err := parts.NextRawPart()
		if err != nil {
			t.Fatal(err)
		}
		var in io.Reader = quotedprintable.NewReader(p)
		if p.Header.Get("Content-Transfer-Encoding") == "base64" {
			in = base64.NewDecoder(base64.StdEncoding, p)
		}
		text, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(p.Header.Get("Content-Type"), "text/html") {
			html = string(text)
		} else {
			plain = string(text)
		}
	}
	return plain, html
}

// accept records a recipient, unless it is still greylisted.
func (s *SMTP) accept(recipient string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Greylists != "" && strings.Contains(recipient, s.Greylists) && s.deferrals < 2 {
		s.deferrals++
		return false
	}
	s.accepted = append(s.accepted, strings.TrimPrefix(recipient, "TO:"))
	return true
}

// Recipients returns the recipients that the server has accepted, in order.
func (s *SMTP) Recipients() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.accepted)
}
