package config

import "testing"

// The parser for compose files rejects these, so it cannot replace this one.
func TestYAML12IsAccepted(t *testing.T) {
	for text, want := range map[string]string{
		`{"a": ["\/health"]}`:     "/health",
		`{"a": ["\ud83d\ude00"]}`: "\U0001F600",
		"a:\n  -\tb":              "b",
		"a:\n  - x\u2028y":        "x\u2028y",
	} {
		root, err := parse("kontiki.yaml", []byte(text), "")
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := root.get("a").items[0].text; got != want {
			t.Errorf("%q is read as %q, want %q", text, got, want)
		}
	}
}
