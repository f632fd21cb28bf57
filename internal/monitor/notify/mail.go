package notify

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/wneessen/go-mail"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret"
)

// portTLS is the port of mail servers where a connection is encrypted from its beginning.
const portTLS = 465

// mail sends the message to all addresses of the channel, as the cluster's settings say.
func (n *Notifier) mail(ctx context.Context, c *fsm.Channel, m message) error {
	s := n.cfg.State().Settings()
	if s.MailServer == "" {
		return errs.New(errs.Invalid, "the cluster has no mail server").WithHint("kontiki settings set mail_server=mail.example.org:587 mail_from=kontiki@example.org")
	}
	line := &mailLine{ctx: ctx, dial: n.dial}
	defer line.close() // the library leaves it open when the server is not what it should be
	client, password, err := n.mailClient(ctx, s, line)
	if err != nil {
		return err
	}
	written, err := letter(s.MailFrom, c, m)
	if err != nil {
		return err
	}
	if err = client.DialWithContext(ctx); err == nil {
		err = client.Send(written)
		_ = client.Close() // the server has the message by now, or has refused it
	}
	if err != nil && !written.IsDelivered() {
		text := secret.NewMasker([]string{password}).Mask(err.Error())
		return errs.New(errs.Unavailable, "mail server %s does not take the message: %s", s.MailServer, errs.Line(text)).
			WithHint("check the settings mail_server, mail_from and mail_credential, and the channel's addresses")
	}
	return nil
}

// mailClient is for the server of the settings. Passwords and messages go encrypted, but to a server on this machine.
func (n *Notifier) mailClient(ctx context.Context, s fsm.Settings, line *mailLine) (client *mail.Client, password string, err error) {
	host, service, err := net.SplitHostPort(s.MailServer)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "mail_server is %q, which is no host:port", s.MailServer)
	}
	port, err := strconv.Atoi(service)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "mail_server is %q, which has no port", s.MailServer)
	}
	_, domain, _ := strings.Cut(s.MailFrom, "@")
	encryption := &tls.Config{ServerName: host, RootCAs: n.roots, MinVersion: tls.VersionTLS12}
	logins := []mail.SMTPAuthType{mail.SMTPAuthSCRAMSHA256, mail.SMTPAuthSCRAMSHA1, mail.SMTPAuthPlain, mail.SMTPAuthLogin}
	policy := mail.TLSMandatory
	if here(host) && port != portTLS {
		policy, logins = mail.NoTLS, append(logins[:2:2], mail.SMTPAuthPlainNoEnc, mail.SMTPAuthLoginNoEnc)
	}
	options := []mail.Option{mail.WithPort(port), mail.WithHELO(domain), mail.WithTimeout(connectLimit), mail.WithTLSConfig(encryption), mail.WithTLSPolicy(policy),
		mail.WithDialContextFunc(line.open)}
	if port == portTLS {
		line.encryption = encryption
		options = append(options, mail.WithSSL())
	}
	if s.MailCredential != "" {
		var user string
		if user, password, err = n.mailLogin(ctx, s.MailCredential, host, s.MailServer); err != nil {
			return nil, "", err
		}
		options = append(options, mail.WithOpportunisticSMTPAuth(logins...), mail.WithUsername(user), mail.WithPassword(password))
	}
	client, err = mail.NewClient(host, options...)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "the mail server %s cannot be used: %w", s.MailServer, err)
	}
	return client, password, nil
}

// mailLine is the connection to a mail server.
type mailLine struct {
	ctx        context.Context                                                      // of the one message: the library sends without one
	dial       func(ctx context.Context, network, address string) (net.Conn, error) // nil for the real network
	encryption *tls.Config                                                          // from the beginning; nil for none
	conn       net.Conn
}

func (l *mailLine) open(ctx context.Context, network, address string) (net.Conn, error) {
	dial := l.dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: connectLimit}).DialContext
	}
	conn, err := dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	l.conn = conn
	context.AfterFunc(l.ctx, func() { _ = conn.Close() }) // whoever no longer leads does not wait for a slow server
	if l.encryption == nil {
		return conn, nil
	}
	encrypted := tls.Client(conn, l.encryption)
	return encrypted, encrypted.HandshakeContext(ctx)
}

func (l *mailLine) close() {
	if l.conn != nil {
		_ = l.conn.Close() // what matters was answered before
	}
}

// here reports whether a host is this machine.
func here(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// mailLogin gives what the credential shows to the mail server, and to no other.
func (n *Notifier) mailLogin(ctx context.Context, name, host, server string) (user, password string, err error) {
	c := n.cfg.State().Credential(name)
	switch {
	case c == nil:
		return "", "", errs.New(errs.Invalid, "mail_credential names the credential %q, which there is not", name).WithHint("kontiki credential set %s --kind smtp --host %s", name, host)
	case c.Kind != fsm.CredentialSMTP || !strings.EqualFold(c.Server, host) && !strings.EqualFold(c.Server, server):
		return "", "", errs.New(errs.Invalid, "the credential %q is for %s, and not for the mail server %s", name, c.Server, server).WithHint("kontiki credential set %s --kind smtp --host %s", name, host)
	}
	password, err = n.cfg.Open(ctx, "credential/"+name, c.Secret)
	return c.Username, password, err
}

// letter writes the message as text and as HTML. The mail that says that an alert is over answers the one that it began with.
func letter(from string, c *fsm.Channel, m message) (*mail.Msg, error) {
	out := mail.NewMsg()
	if err := errors.Join(out.FromFormat("Kontiki", from), out.To(c.To...)); err != nil {
		return nil, errs.New(errs.Invalid, "an address cannot be used: %w", err)
	}
	_, domain, _ := strings.Cut(from, "@")
	id, answers := thread(c, m)
	for i, a := range answers {
		answers[i] = "<" + a + "@" + domain + ">"
	}
	out.SetMessageIDWithValue(id + "@" + domain)
	if len(answers) > 0 {
		out.SetGenHeaderPreformatted(mail.HeaderInReplyTo, answers[0])
		out.SetGenHeaderPreformatted(mail.HeaderReferences, strings.Join(answers, "\r\n "))
	}
	out.SetGenHeader("Auto-Submitted", "auto-generated") // so that nobody's absence is answered
	out.SetDate()
	if m.worst == fsm.SeverityCritical {
		out.SetImportance(mail.ImportanceHigh)
	}
	out.Subject(subject(m))
	text, html, err := bodies(m)
	if err != nil {
		return nil, fmt.Errorf("write the mail: %w", err)
	}
	out.SetBodyString(mail.TypeTextPlain, text)
	out.AddAlternativeString(mail.TypeTextHTML, html)
	return out, nil
}

// mostReferences is how many alerts a mail can belong to the threads of.
const mostReferences = 20

// thread gives a mail's own ID, and those of the threads that it belongs to. An alert's thread has the ID of the mail that told of its
// beginning and of nothing else; where that one told of more, mail programs know the thread by the reference alone.
func thread(c *fsm.Channel, m message) (id string, answers []string) {
	for _, n := range m.notices {
		if n.Kind == "" || len(answers) == mostReferences {
			continue
		}
		alert := digest(c.Name, n.Kind, n.Object, strconv.FormatInt(int64(n.Began), 10))
		if n.Event == fsm.NoticeAlert && len(m.notices) == 1 {
			return alert, nil
		}
		if len(answers) == 0 || answers[len(answers)-1] != alert {
			answers = append(answers, alert)
		}
	}
	return m.id, answers
}

// mostSubject is how many bytes of what happened a subject has.
const mostSubject = 120

func subject(m message) string {
	text := m.title
	if len(m.items) == 1 && m.more == "" {
		text += ": " + errs.ClipTo(m.items[0].text, mostSubject)
	}
	if m.cluster != "" {
		text = "[" + m.cluster + "] " + text
	}
	return text
}
