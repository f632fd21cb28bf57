package cluster

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/textfile"
)

// CAFile is a CLI-only setting name that reads acme_ca from a file.
const CAFile = "acme_ca_file"

// settingsHelp describes all settings, grouped by topic.
func settingsHelp() string {
	var out strings.Builder
	for i, g := range api.SettingGroups {
		if i > 0 {
			out.WriteByte('\n')
		}
		fmt.Fprintf(&out, "  %s\n", g.Title)
		last := ""
		for _, x := range g.Settings {
			name, about := x.Name, x.About
			if name == "acme_ca" {
				name, about = CAFile, "file with the "+about
			}
			if group, phase, _ := strings.Cut(name, "."); x.OfPhase() { // one line covers all phases
				name, about = group+".<phase>", strings.ReplaceAll(about, strings.ReplaceAll(phase, "_", " "), "<phase>")
			}
			if name != last {
				fmt.Fprintf(&out, "    %-22s  %s\n", name, strings.Join(cli.WrapWords(about, cli.HelpWidth-28), "\n"+strings.Repeat(" ", 28)))
			}
			last = name
		}
	}
	return strings.TrimRight(out.String(), "\n")
}

// fromFile converts acme_ca_file=<path> to the acme_ca setting by reading the file. Other settings are returned
// unchanged.
func fromFile(name, text string) (setting, value string, err error) {
	switch {
	case name == "acme_ca" && text != "" && !strings.Contains(text, "-----BEGIN"):
		return "", "", cli.Usage("kontiki settings set "+CAFile+"="+text, "acme_ca must be the contents of the certificate, not a file path")
	case name != CAFile:
		return name, text, nil
	case text == "":
		return "acme_ca", "", nil
	}
	ca, err := textfile.Read(text)
	if err != nil {
		return "", "", cli.Usage("specify a file with the CA's certificate in PEM format", "failed to read the CA: %w", err)
	}
	return "acme_ca", string(ca), nil
}

// shortCA summarizes the certificates in a PEM bundle for the settings table.
func shortCA(text string) string {
	var names []string
	for rest := []byte(text); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return strings.Join(names, "; ")
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			names = append(names, "unreadable certificate")
			continue
		}
		names = append(names, c.Subject.String()+", until "+c.NotAfter.Local().Format(time.DateOnly))
	}
}
