// Package clitest provides input files for the tests of commands.
package clitest

import (
	"os"
	"path/filepath"
	"testing"
	"unicode/utf16"
)

// WriteFile creates a file in a temporary directory and returns its path.
func WriteFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// SavedAs returns a line of text as different editors save it.
func SavedAs(line string) map[string]string {
	little, big := "\xff\xfe", "\xfe\xff"
	for _, u := range utf16.Encode([]rune(line + "\r\n")) {
		little += string([]byte{byte(u), byte(u >> 8)})
		big += string([]byte{byte(u >> 8), byte(u)})
	}
	return map[string]string{"plain": line, "LF": line + "\n", "BOM and CRLF": "\ufeff" + line + "\r\n", "UTF-16LE": little, "UTF-16BE": big}
}
