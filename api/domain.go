package api

import (
	"golang.org/x/net/idna"

	"kontiki/errs"
	"kontiki/fsm"
)

// CheckDomain is fsm.CheckDomain for user input. For an internationalised name, the hint suggests its Punycode form.
func CheckDomain(domain string) error {
	err := fsm.CheckDomain(domain)
	if err == nil {
		return nil
	}
	if ascii, bad := idna.Lookup.ToASCII(domain); bad == nil && ascii != domain && fsm.CheckDomain(ascii) == nil {
		return errs.From(err).WithHint("write it as %s", ascii)
	}
	return err
}
