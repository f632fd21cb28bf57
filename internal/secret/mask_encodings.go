package secret

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// addNeedles adds the strings to search for in order to mask value.
func addNeedles(needles map[string]bool, value string) {
	parts := []string{value}
	for line := range strings.Lines(value) {
		parts = append(parts, strings.TrimSpace(line))
	}
	if words := strings.Join(strings.Fields(value), " "); !slices.Contains(parts, words) { // as in a message of one line
		parts = append(parts, words)
	}
	for _, part := range parts {
		if len(part) < minSecretLength || strings.TrimSpace(part) == "" {
			continue
		}
		for _, form := range append(forms(part), truncated(part)...) {
			if len(form) >= minSecretLength {
				needles[form] = true
			}
		}
	}
}

// forms returns the encodings in which programs commonly print a value. The dumps type handles hex encodings.
func forms(value string) []string {
	out := []string{value, strconv.Quote(value), url.QueryEscape(value), url.PathEscape(value), url.User(value).String()}
	out[1] = out[1][1 : len(out[1])-1]
	for _, escaped := range out[2:5] {
		out = append(out, lowerEscapes(escaped))
	}
	plain, entities := inJSON(value, false), html.EscapeString(value)
	out = append(out, inJSON(value, true), plain, onlyASCII(plain), strings.ReplaceAll(onlyASCII(plain), "/", `\/`), strings.ReplaceAll(plain, "/", `\/`))
	for _, apostrophe := range []string{"&#39;", "&#039;", "&#x27;"} {
		out = append(out, strings.NewReplacer("&#34;", "&quot;", "&#39;", apostrophe).Replace(entities))
	}
	out = append(out, entities)
	for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
		out = append(out, enc.EncodeToString([]byte(value)))
		for shift := range 3 {
			out = append(out, inBase64(enc, value, shift))
		}
	}
	for _, size := range []int{57, 48} { // base64 wraps lines at 76 characters, openssl at 64
		for _, part := range broken(value, size) {
			out = append(out, base64.StdEncoding.EncodeToString([]byte(part)))
		}
	}
	return out
}

// maxTruncated is the length of the longest start or end of a value that truncated returns.
const maxTruncated = 200

// truncated returns what is left of a value in a message that Kontiki has shortened. It does so at a separator, and writes an ellipsis there.
func truncated(value string) (out []string) {
	for i := range len(value) {
		if !strings.ContainsRune(" \t,\"<>", rune(value[i])) {
			continue
		}
		if start := value[:i+1]; i >= minSecretLength && len(start) <= maxTruncated {
			out = append(out, start+"…")
		}
		if end := value[i+1:]; len(end) >= minSecretLength && len(end) <= maxTruncated {
			out = append(out, "…"+end)
		}
	}
	return out
}

// onlyASCII escapes the other characters of a JSON string, as Python and PHP do.
func onlyASCII(text string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < utf8.RuneSelf {
			b.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// broken splits a value into chunks of size bytes, one for each line of wrapped base64 output. If the last chunk is too
// short to search for, it is returned with the previous chunk in front of it, as it appears in unwrapped output.
func broken(value string, size int) []string {
	var parts []string
	for ; len(value) >= size+minSecretLength; value = value[size:] {
		parts = append(parts, value[:size])
	}
	if len(value) > size {
		parts = append(parts, value[:size])
	}
	return append(parts, value)
}

// lowerEscapes converts %2F to %2f, as some programs write it.
func lowerEscapes(escaped string) string {
	b := []byte(escaped)
	for i := 0; i+2 < len(b); i++ {
		if b[i] == '%' {
			copy(b[i+1:i+3], bytes.ToLower(b[i+1:i+3]))
		}
	}
	return string(b)
}

// inJSON returns value as a JSON string without the quotes.
func inJSON(value string, escapeHTML bool) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(escapeHTML)
	_ = e.Encode(value) // encoding a string into a buffer never fails
	text := strings.TrimSuffix(b.String(), "\n")
	return text[1 : len(text)-1]
}

// inBase64 returns the part of a base64 encoding that depends only on value, when value is embedded in longer data,
// like a password in an HTTP basic authentication header. shift is the number of bytes before value, modulo 3.
func inBase64(enc *base64.Encoding, value string, shift int) string {
	digits := enc.WithPadding(base64.NoPadding).EncodeToString(append(make([]byte, shift), value...))
	from := (shift*8 + 5) / 6
	to := (shift + len(value)) * 8 / 6
	return digits[from:to]
}
