package access

import "testing"

// Some spreadsheets start a new cell at a semicolon, tab or newline, even within quotes. Text without a formula is
// unchanged.
func TestNoCellIsCalculated(t *testing.T) {
	for text, want := range map[string]string{"=1": "'=1", " +1": " '+1", "\t@x": "\t'@x", "a;=1;;-2": "a;'=1;;'-2", "a\r\n=1": "a\r\n'=1", "\uff1d1": "'\uff1d1",
		"": "", "a=1, b-2 @c": "a=1, b-2 @c", "10.0.0.1:7400": "10.0.0.1:7400", "two\nlines; and more": "two\nlines; and more"} {
		if got := cell(text); got != want {
			t.Errorf("%q is the cell %q, want %q", text, got, want)
		}
	}
}
