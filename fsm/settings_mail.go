package fsm

import "strings"

// MailSettings configure outgoing email. No email is sent without MailServer.
type MailSettings struct {
	MailServer string `json:"mail_server,omitempty" level:"6"` // host:port of the SMTP server; implicit TLS on port 465, otherwise STARTTLS
	MailFrom   string `json:"mail_from,omitempty" level:"6"`   // sender address
	// MailCredential is the name of the smtp credential for that server; "" for none.
	MailCredential string `json:"mail_credential,omitempty" level:"6"`
}

func (s MailSettings) validate(bad func(field, hint string) error) error {
	switch {
	case s.MailServer != "" && !hostPort(s.MailServer):
		return bad("mail_server", "use the host:port of an SMTP server, such as mail.example.org:587")
	case s.MailFrom != "" && !mailAddress(s.MailFrom):
		return bad("mail_from", "use an email address such as kontiki@example.org")
	case s.MailServer != "" && s.MailFrom == "":
		return bad("mail_from", "mail_server requires a sender address, such as kontiki@example.org")
	case s.MailCredential != "" && CheckName("credential", s.MailCredential) != nil:
		return bad("mail_credential", "use the name of an smtp credential")
	}
	return nil
}

// mailAddress reports whether s is an email address without a display name.
func mailAddress(s string) bool {
	name, domain, is := strings.Cut(s, "@")
	return is && name != "" && len(s) <= 254 && Printable(s) && !strings.ContainsAny(s, " ,;<>") && CheckDomain(strings.ToLower(domain)) == nil
}
