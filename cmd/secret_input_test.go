package cmd

import (
	"io"
	"strings"
	"testing"

	"kontiki/internal/base/textfile"
)

func TestSecretsArePromptedForOnATerminal(t *testing.T) {
	var messages strings.Builder
	a := &app{Env: Env{In: strings.NewReader(canary + "\r\n"), Err: &messages, Terminal: true}}
	secret, err := a.secret("", "secret", false)
	if err != nil || secret != canary || messages.String() != "secret (not shown): \n" {
		t.Errorf("%q, %v, said %q", secret, err, messages.String())
	}
	a = &app{Env: Env{In: strings.NewReader("key\n"), Err: io.Discard}}
	if key, err := a.secret("-", "secret", true); err != nil || key != "key\n" {
		t.Errorf("%q, %v", key, err)
	}
	a = &app{Env: Env{In: strings.NewReader(strings.Repeat("x", textfile.MaxSize+1)), Err: io.Discard}}
	if _, err := a.secret("", "secret", false); exitCode(err) != ExitUsage {
		t.Error(err)
	}
}
