package notify

import (
	"mime"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/monitor/notify/notifytest"
)

// mailed configures the cluster's mail server, with a login if the server requires one, and routes connections to the
// test server.
func mailed(t *testing.T, log *fsmtest.Log, n *Notifier, server string, s *notifytest.SMTP) {
	t.Helper()
	settings := log.State().Settings()
	settings.MailServer, settings.MailFrom = server, "kontiki@example.org"
	if s.Login != "" {
		user, password, _ := strings.Cut(s.Login, ":")
		log.Must(t, fsm.CredentialSet{Name: "mail", Type: fsm.CredentialSMTP, Server: "mail.example.org", Username: user, Secret: sealed("credential/mail", password)})
		settings.MailCredential = "mail"
	}
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings}, channel("ops", fsm.ChannelEmail, "ops@example.org"))
	n.dial = to(s.Serve())
}

func TestMailIsEncrypted(t *testing.T) {
	for server, s := range map[string]*notifytest.SMTP{"mail.example.org:587": {}, "mail.example.org:465": {AtOnce: true}} {
		t.Run(server, func(t *testing.T) {
			log, n := cluster(t)
			s.T, s.Login, s.HangsUp = t, "kontiki:"+canary, true
			s.Encryption, n.roots = authority(t)
			mailed(t, log, n, server, s)
			if err := n.Test(t.Context(), log.State().Channel("ops")); err != nil {
				t.Fatal(err)
			}
			if len(s.Received()) != 1 || s.Received()[0].Header.Get("To") != "<ops@example.org>" || !strings.Contains(s.Received()[0].Header.Get("Subject"), "test") {
				t.Errorf("it got %+v", s.Received())
			}
			n.roots = nil // the certificate is not trusted
			if err := n.Test(t.Context(), log.State().Channel("ops")); err == nil || !strings.Contains(err.Error(), "certificate") {
				t.Errorf("a server without a good certificate: %v", err)
			}
		})
	}
}

func TestMailIsNotSentInClear(t *testing.T) {
	log, n := cluster(t)
	s := &notifytest.SMTP{T: t, Plain: true, Login: "kontiki:" + canary}
	mailed(t, log, n, "mail.example.org:587", s)
	if err := n.Test(t.Context(), log.State().Channel("ops")); err == nil || !strings.Contains(err.Error(), "STARTTLS") || len(s.Received()) != 0 {
		t.Errorf("%v, and it got %d", err, len(s.Received()))
	}
	settings := log.State().Settings()
	settings.MailServer, settings.MailCredential = "localhost:25", ""
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
	s = &notifytest.SMTP{T: t, Plain: true}
	n.dial = to(s.Serve())
	if err := n.Test(t.Context(), log.State().Channel("ops")); err != nil || len(s.Received()) != 1 {
		t.Errorf("through this machine's own server: %v", err)
	}
}

func TestSMTPErrorsOmitThePassword(t *testing.T) {
	log, n := cluster(t)
	s := &notifytest.SMTP{T: t, Login: "kontiki:" + canary}
	s.Encryption, n.roots = authority(t)
	mailed(t, log, n, "mail.example.org:587", s)
	other := &notifytest.SMTP{T: t, Login: "kontiki:another", Encryption: s.Encryption}
	n.dial = to(other.Serve())
	if err := n.Test(t.Context(), log.State().Channel("ops")); err == nil || strings.Contains(err.Error(), canary) || !strings.Contains(err.Error(), "535") {
		t.Errorf("a wrong password: %v", err)
	}
	picky := &notifytest.SMTP{T: t, Login: s.Login, Refuses: "ops@", Encryption: s.Encryption}
	n.dial = to(picky.Serve())
	if err := n.Test(t.Context(), log.State().Channel("ops")); err == nil || !strings.Contains(err.Error(), "ops@example.org") || !strings.Contains(err.Error(), "550") {
		t.Errorf("an address that is none: %v", err)
	}
	log.Must(t, fsm.CredentialSet{Name: "mail", Type: fsm.CredentialSMTP, Server: "other.example.org", Username: "kontiki", Secret: sealed("credential/mail", canary)})
	if err := n.Test(t.Context(), log.State().Channel("ops")); err == nil || !strings.Contains(err.Error(), "other.example.org") || len(picky.Received()) != 0 {
		t.Errorf("a credential for another server: %v", err)
	}
}

// An alert's resolution is in the same thread as its first email, and user input is plain text in all parts.
func TestMailsOfAnAlertAreAThread(t *testing.T) {
	log, n := cluster(t)
	s := &notifytest.SMTP{T: t}
	s.Encryption, n.roots = authority(t)
	mailed(t, log, n, "mail.example.org:587", s)
	c, id := log.State().Channel("ops"), fsm.NewID()
	text := hostile + "\r\nBcc: all@example.org"
	for _, note := range []fsm.AlertNote{alert(id, "disk_low", text), {ID: id, Over: true}} {
		log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{note}})
		notices := take(log.State(), c)
		if err := n.send(t.Context(), c, compose(log.State(), c, notices)); err != nil {
			t.Fatal(err)
		}
		log.Must(t, fsm.ChannelReport{Name: "ops", UpTo: notices[len(notices)-1].ID})
	}
	if len(s.Received()) != 2 {
		t.Fatalf("it got %d mails", len(s.Received()))
	}
	began, over := s.Received()[0], s.Received()[1]
	if id := began.Header.Get("Message-Id"); id == "" || over.Header.Get("In-Reply-To") != id || over.Header.Get("References") != id || over.Header.Get("Message-Id") == id {
		t.Errorf("it began with %v and ended with %v", began.Header, over.Header)
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(began.Header.Get("Subject"))
	if err != nil || !strings.HasPrefix(subject, "[apps.example.org] Kontiki: 1 alert: warning: disk_low of @everyone") || began.Header.Get("Bcc") != "" || strings.ContainsAny(subject, "\r\n\u202e") {
		t.Errorf("the subject is %q, %v", subject, err)
	}
	plain, html := notifytest.Alternatives(t, began)
	if !strings.Contains(plain, "[a](https://evil.example.org)") || !strings.Contains(plain, "Next: kontiki status") || strings.Contains(plain, "\u202e") {
		t.Errorf("the text is %s", plain)
	}
	if !strings.Contains(html, "&lt;b&gt;c&lt;/b&gt;") || strings.Contains(html, "<b>c") || !strings.Contains(html, "<bdi>") {
		t.Errorf("the HTML is %s", html)
	}
}
