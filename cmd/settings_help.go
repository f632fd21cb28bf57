package cmd

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"kontiki/api"
)

// caFile names on the command line the file that the setting acme_ca is read from.
const caFile = "acme_ca_file"

// settingsHelp describes all settings by their subjects.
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
				name, about = caFile, "file with the "+about
			}
			if group, phase, _ := strings.Cut(name, "."); x.OfPhase() { // one line says it for all phases
				name, about = group+".<phase>", strings.ReplaceAll(about, strings.ReplaceAll(phase, "_", " "), "<phase>")
			}
			if name != last {
				fmt.Fprintf(&out, "    %-22s  %s\n", name, strings.Join(wrapWords(about, helpWidth-28), "\n"+strings.Repeat(" ", 28)))
			}
			last = name
		}
	}
	return strings.TrimRight(out.String(), "\n")
}

// wrapWords breaks a text into lines of at most so many characters.
func wrapWords(text string, width int) []string {
	lines := []string{""}
	for _, word := range strings.Fields(text) {
		switch last := &lines[len(lines)-1]; {
		case *last == "":
			*last = word
		case len(*last)+1+len(word) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}

// fromFile reads the CA of an authority where its file is given.
func fromFile(name, text string) (setting, value string, err error) {
	switch {
	case name == "acme_ca" && text != "" && !strings.Contains(text, "-----BEGIN"):
		return "", "", usage("kontiki settings set "+caFile+"="+text, "acme_ca is the certificate itself")
	case name != caFile:
		return name, text, nil
	case text == "":
		return "acme_ca", "", nil
	}
	ca, err := readText(text)
	if err != nil {
		return "", "", usage("give a file with the CA's certificate in PEM", "read the CA: %w", err)
	}
	return "acme_ca", string(ca), nil
}

// shortCA names the certificates of a CA, where the settings are shown.
func shortCA(text string) string {
	var names []string
	for rest := []byte(text); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return strings.Join(names, "; ")
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			names = append(names, "a certificate that cannot be read")
			continue
		}
		names = append(names, c.Subject.String()+", until "+c.NotAfter.Local().Format(time.DateOnly))
	}
}
