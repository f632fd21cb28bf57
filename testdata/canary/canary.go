// Package canary creates values that tests use as secrets, and searches for leaks of them.
package canary

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// New returns a unique value that starts with the name and needs no escaping in URLs or JSON.
func New(name string) string { return name + "-canary-" + rand.Text() }

// forms returns the encodings to search for: plain, hex, and base64 at every alignment.
func forms(value string) map[string][]byte {
	out := map[string][]byte{"clear": []byte(value), "hex": []byte(hex.EncodeToString([]byte(value)))}
	for shift := range 3 {
		digits := base64.RawStdEncoding.EncodeToString([]byte(strings.Repeat("x", shift) + value))
		digits = digits[(shift*8+5)/6 : (shift+len(value))*8/6] // only the characters that do not depend on adjacent bytes
		out[fmt.Sprintf("base64 behind %d bytes", shift)] = []byte(digits)
		out[fmt.Sprintf("URL base64 behind %d bytes", shift)] = []byte(strings.NewReplacer("+", "-", "/", "_").Replace(digits))
	}
	return out
}

// In reports which values the content contains, with their location and encoding. It omits the values, so the result is
// safe to print.
func In(where string, content []byte, values ...string) []string {
	var found []string
	for _, value := range values {
		name, _, named := strings.Cut(value, "-canary-")
		if !named {
			name = "a value"
		}
		for form, b := range forms(value) {
			if bytes.Contains(content, b) {
				found = append(found, fmt.Sprintf("%s: %s in %s", where, name, form))
			}
		}
	}
	slices.Sort(found)
	return found
}

// InFiles is In for every file below dir, and for the files' names.
func InFiles(dir string, values ...string) ([]string, error) {
	var found []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		found = append(found, In("the name of a file", []byte(path), values...)...)
		if !d.Type().IsRegular() {
			return nil
		}
		content, err := os.ReadFile(path)
		found = append(found, In(path, content, values...)...)
		return err
	})
	return found, err
}
