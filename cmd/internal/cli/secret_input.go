package cli

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"

	"kontiki/internal/base/textfile"
)

// Secret reads a secret from a file, the terminal or standard input, never from the arguments, which other users of the machine
// can see. Trailing newlines are removed unless keep is set.
func (a *App) Secret(file, what string, keep bool) (string, error) {
	raw, err := a.RawSecret(file, what)
	if err != nil {
		return "", err
	}
	return DecodeSecret(raw, what, keep)
}

// RawSecret is like Secret, but does not decode the input.
func (a *App) RawSecret(file, what string) (b []byte, err error) {
	switch {
	case file != "" && file != "-":
		b, err = textfile.ReadRaw(file)
	case a.Mintty: // it would show the secret, and wait without a prompt
		return nil, ErrNoConsole()
	case file == "" && a.Terminal:
		b, err = a.Prompt(what)
	default:
		b, err = textfile.ReadAll(a.In, "standard input")
	}
	if err != nil {
		return nil, Usage("provide the "+what+" in a file or on standard input", "failed to read the %s: %w", what, err)
	}
	return b, nil
}

// DecodeSecret removes what an editor adds to a secret: a byte order mark, UTF-16 encoding and Windows line endings.
func DecodeSecret(raw []byte, what string, keep bool) (string, error) {
	b, err := textfile.Decode(what, raw)
	if err != nil { // the original error would show a byte of the secret
		return "", Usage("save the file as UTF-8; encode binary data with base64", "the %s is not UTF-8 or UTF-16 text", what)
	}
	text := string(b)
	if !keep {
		text = strings.TrimRight(text, "\n")
	}
	if text == "" {
		return "", Usage("provide the value in a file, on standard input, or at the prompt", "the %s is empty", what)
	}
	return text, nil
}

// Prompt reads a line without echoing it.
func (a *App) Prompt(what string) ([]byte, error) {
	fmt.Fprintf(a.Err, "%s (not shown): ", what)
	defer fmt.Fprintln(a.Err)
	f, ok := a.In.(*os.File)
	if !ok {
		return a.awaitInput(a.readLine)
	}
	fd := int(f.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return nil, err
	}
	// An interrupted ReadPassword does not turn the echo back on. Restore fails only if the terminal is gone.
	defer func() { _ = term.Restore(fd, state) }()
	return a.awaitInput(func() ([]byte, error) { return term.ReadPassword(fd) })
}
