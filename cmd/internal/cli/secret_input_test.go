package cli

import (
	"io"
	"strings"
	"testing"

	"kontiki/internal/base/textfile"
)

func TestSecretsArePromptedForOnATerminal(t *testing.T) {
	var messages strings.Builder
	a := &App{In: strings.NewReader(canary + "\r\n"), Err: &messages, Terminal: true}
	secret, err := a.Secret("", "secret", false)
	if err != nil || secret != canary || messages.String() != "secret (not shown): \n" {
		t.Errorf("%q, %v, said %q", secret, err, messages.String())
	}
	a = &App{In: strings.NewReader("key\n"), Err: io.Discard}
	if key, err := a.Secret("-", "secret", true); err != nil || key != "key\n" {
		t.Errorf("%q, %v", key, err)
	}
	a = &App{In: strings.NewReader(strings.Repeat("x", textfile.MaxSize+1)), Err: io.Discard}
	if _, err := a.Secret("", "secret", false); ExitCode(err) != ExitUsage {
		t.Error(err)
	}
}

const canary = "canary-cmd-9a41"
