package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"kontiki/errs"
)

// tree returns an item's values without line numbers.
func tree(it *item) any {
	switch it.form {
	case mapping:
		all := map[string]any{}
		for _, e := range it.entries {
			all[e.key] = tree(e.value)
		}
		return all
	case list:
		var all []any
		for _, sub := range it.items {
			all = append(all, tree(sub))
		}
		return all
	}
	return [2]string{string(it.form), it.text}
}

// Each text on the left is not standard YAML, or not to the library. Release 0.3.0 reads it like the text on the right.
func TestNonstandardYAMLKeepsItsMeaning(t *testing.T) {
	for written, standard := range map[string]string{
		"k: {addr: :80, ip: ::1}":           `k: {addr: ":80", ip: "::1"}`,
		"k: {port:80,path:a b}":             `k: {port: 80, path: a b}`,
		`k: {a:"b, c", d:[e], f:{g:'h'}}`:   `k: {a: "b, c", d: [e], f: {g: h}}`,
		"k: {a: b: c, d: e:}":               `k: {a: "b: c", d: "e:"}`,
		"k: [echo, done:]":                  `k: [echo, "done:"]`,
		"k: [a}]\nj: {a: b]}":               "k: [\"a}\"]\nj: {a: \"b]\"}",
		"k:\n  a: %b\n  é: ?\n  c: ,d":      `k: {a: "%b", é: "?", c: ",d"}`,
		"k:\n-\ta\n- \tb":                   "k: [a, b]",
		"\t\nk:\n  \ta: b":                  "k: {a: b}",
		"k: |\n  \ta\n":                     `k: "\ta\n"`,
		"k:\nv\nj:\n[a]\n":                  "k: v\nj: [a]",
		`{"k": "a\/b\\/\ud83d\ude00"}`:      `k: 'a/b\/😀'`,
		`k: [a\/b, '\ud83d\ude00']`:         `k: ["a\\/b", "\\ud83d\\ude00"]`,
		"k: a\x1b\u0085\u2028b # \u2029c\n": `k: "a\e\N\Lb"`,
	} {
		got, err := parse("f", []byte(written), "")
		want, errStandard := parse("f", []byte(standard), "")
		if err != nil || errStandard != nil {
			t.Errorf("%q: %v, %v", written, err, errStandard)
		} else if diff := cmp.Diff(tree(want), tree(got)); diff != "" {
			t.Errorf("%q (-want +got):\n%s", written, diff)
		}
	}
}

func TestSyntaxErrorsNameTheLineButNoValue(t *testing.T) {
	for content, line := range map[string]string{
		"a: 1\nb: \"hunter2\nc: 3\n":  "f:2:",
		"a: 1\nb: [hunter2,\n":        "f:2:",
		"a: 1\nb: *hunter2\n":         "f:2:",
		"a: 1\nhunter2\nc: 3\n":       "f:2:",
		"a: 1\nb: hunter2: x\n":       "f:2:",
		"a: 1\nb\n  c: hunter2\n":     "f:2:",
		"a:\n\tb: hunter2\n":          "f:2:",
		"a: {b:1}\n\nc: @hunter2\n":   "f:3:",
		"# \u2028\nb: \"\\qhunter2\"": "f:2:",
	} {
		if _, err := parse("f", []byte(content), ""); err == nil || !strings.HasPrefix(err.Error(), line) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v, want an error at %s", content, err, line)
		}
	}
}

func TestParseAnyPunctuation(t *testing.T) {
	parts := []string{"k", "é", ":", ": ", " ", "\t", "\n", "- ", "[", "]", "{", "}", ",", "\"", "'", "%", "?", "|", "&a ", "*a", `\/`, "\u2028", "\ufeff", "---\n"}
	rapid.Check(t, func(t *rapid.T) {
		content := "k: " + strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 16).Draw(t, "parts"), "")
		if _, err := parse("f", []byte(content), ""); err != nil && errs.CodeOf(err) != errs.Invalid {
			t.Fatal(err)
		}
	})
}

func TestAnyTextSurvivesWriteFlat(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringOf(rapid.RuneFrom([]rune("a1 \t\n:#-?%,~'\"\\/[{&*!|\x1b\u0085\u2028é"))).Draw(t, "text")
		content, err := WriteFlat([2]string{"k", text})
		if err != nil {
			t.Fatal(err)
		}
		if root, err := parse("f", content, ""); err != nil || root.get("k").text != text {
			t.Fatalf("%q: %v", content, err)
		}
	})
}
