package backup

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/internal/backup"
)

func TestBackupsWithAnUndecodedPassphraseStillOpen(t *testing.T) {
	files := clitest.SavedAs("seven green bottles")
	for created, opened := range map[string]string{"BOM and CRLF": "plain", "UTF-16LE": "UTF-16LE"} {
		var received string // by a node of an earlier version
		sent, err := json.Marshal(strings.TrimRight(files[created], "\r\n"))
		if err == nil {
			err = json.Unmarshal(sent, &received)
		}
		if err != nil {
			t.Fatal(err)
		}
		to, err := backup.For(received, nil)
		if err != nil {
			t.Fatal(err)
		}
		to[0].(interface{ SetWorkFactor(int) }).SetWorkFactor(1)
		var file bytes.Buffer
		if err := backup.Write(&file, to, backup.Content{State: strings.NewReader("")}); err != nil {
			t.Fatal(err)
		}
		for _, content := range []string{files[created], files[opened]} {
			with, err := Openers(&cli.App{}, KeyFlags{passphraseFile: clitest.WriteFile(t, "passphrase", content)})
			if err == nil {
				_, err = backup.Read(bytes.NewReader(file.Bytes()), with, backup.Visitor{})
			}
			if err != nil {
				t.Errorf("created with %s, opened with %q: %v", created, content, err)
			}
		}
	}
}

func TestWhitespaceAroundAPassphrase(t *testing.T) {
	const passphrase = "seven green bottles"
	to, err := backup.For(passphrase, nil)
	if err != nil {
		t.Fatal(err)
	}
	to[0].(interface{ SetWorkFactor(int) }).SetWorkFactor(1)
	var file bytes.Buffer
	if err := backup.Write(&file, to, backup.Content{State: strings.NewReader("")}); err != nil {
		t.Fatal(err)
	}
	for _, content := range []string{passphrase + " \n", passphrase + "\n  \n", " " + passphrase} {
		name := clitest.WriteFile(t, "passphrase", content)
		with, err := Openers(&cli.App{}, KeyFlags{passphraseFile: name})
		if err == nil {
			_, err = backup.Read(bytes.NewReader(file.Bytes()), with, backup.Visitor{})
		}
		if err != nil {
			t.Errorf("open with %q: %v", content, err)
		}
	}
}
