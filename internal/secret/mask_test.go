package secret

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestMask(t *testing.T) {
	for _, c := range []struct {
		name   string
		values []string
		in     string
		want   string
	}{
		{"nothing to hide", nil, "password=hunter2", "password=hunter2"},
		{"a value", []string{"hunter2"}, "password=hunter2 and hunter2.", "password=*** and ***."},
		{"touching", []string{"hunter2"}, "hunter2hunter2", "***"},
		{"short ones stay", []string{"abc", ""}, "abc", "abc"},
		{"four bytes", []string{"abcd"}, "xabcdx", "x***x"},
		{"contained", []string{"hunter", "hunter2222"}, "hunter2222 hunter 2222", "*** *** 2222"},
		{"in the middle of one", []string{"unte", "hunter"}, "a hunter, a punter", "a ***, a p***r"},
		{"overlapping", []string{"abcdef", "defghi"}, "1abcdefghi2", "1***2"},
		{"a beginning only", []string{"abcdef"}, "abcde abcdabcdef", "abcde abcd***"},
		{"lines", []string{"-----BEGIN-----\n  secret line\r\nab\n"}, "x secret line y -----BEGIN----- ab", "x *** y *** ab"},
		{"a newline at the end", []string{"hunter2\n"}, "is hunter2", "is ***"},
		{"over two lines", []string{"ab\ncd"}, "1ab\ncd2", "1***2"},
		{"blanks", []string{"    "}, "    indented", "    indented"},
		{"not ASCII", []string{"pässwörd"}, "is pässwörd", "is ***"},
		{"binary", []string{"\xff\xfe\x00\x01"}, "is \xff\xfe\x00\x01.", "is ***."},
	} {
		if got := NewMasker(c.values).Mask(c.in); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// A value is masked in all the common encodings that programs use.
func TestMaskFindsEncodedValues(t *testing.T) {
	for _, value := range []string{"s3cr/t+&<\"q\\uote\">?=%", "plain-enough", "ünïcode & more", "{\"private\": \"key\"}", "abcd"} {
		m := NewMasker([]string{value})
		basic, err := http.NewRequest(http.MethodGet, "http://x/", nil)
		if err != nil {
			t.Fatal(err)
		}
		basic.SetBasicAuth("user", value)
		inJSON, err := json.Marshal(map[string]string{"v": value})
		if err != nil {
			t.Fatal(err)
		}
		for form, text := range map[string]string{
			"base64":     base64.StdEncoding.EncodeToString([]byte(value)),
			"raw base64": base64.RawStdEncoding.EncodeToString([]byte(value)),
			"URL base64": base64.URLEncoding.EncodeToString([]byte(value)),
			"query":      "a=" + url.QueryEscape(value),
			"path":       "/" + url.PathEscape(value),
			"userinfo":   "https://" + url.UserPassword("me", value).String() + "@host",
			"lower case": lowerEscapes(url.QueryEscape(value)),
			"JSON":       string(inJSON),
			"quoted":     fmt.Sprintf("%q", value),
			"hex":        hex.EncodeToString([]byte(value)),
			"upper hex":  fmt.Sprintf("%X", value),
		} {
			got := m.Mask(text)
			if !strings.Contains(got, Hidden) || strings.Contains(got, value) || len(got) > len("https://me:***@host") {
				t.Errorf("%q as %s: %q gives %q", value, form, text, got)
			}
		}
		// Base64 digits at the edges also depend on the adjacent bytes, so at most one on each side may remain.
		header := strings.TrimPrefix(basic.Header.Get("Authorization"), "Basic ")
		user := base64.StdEncoding.EncodeToString([]byte("user:"))[:7]
		if got := m.Mask(header); !strings.HasPrefix(got, user[:6]) || len(got) > len(user)+len(Hidden)+3 {
			t.Errorf("basic authentication: %q gives %q", header, got)
		}
	}
}

// Encoding tools wrap their output, and logs are masked line by line.
func TestMaskFindsAValueInBrokenLines(t *testing.T) {
	for n := 4; n < 260; n++ {
		value := make([]byte, n)
		for i := range value {
			value[i] = "0123456789_-abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"[i*i%61]
		}
		m := NewMasker([]string{string(value)})
		for name, c := range map[string]struct {
			text  string
			width int // digits per line
			byte  int // digits per four bytes, rounded up
		}{
			"base64":     {base64.StdEncoding.EncodeToString(value), 76, 6},
			"openssl":    {base64.StdEncoding.EncodeToString(value), 64, 6},
			"xxd -p":     {hex.EncodeToString(value), 60, 8},
			"continuous": {hex.EncodeToString(value), 1000, 8},
			"upper case": {strings.ToUpper(hex.EncodeToString(value)), 1000, 8},
			"od -tx1":    {fmt.Sprintf("% x ", value), 48, 12},
		} {
			for line := range slices.Chunk([]byte(c.text), c.width) {
				got := strings.Trim(strings.ReplaceAll(m.Mask(string(line)), Hidden, ""), " =")
				if len(got) >= c.byte || len(line) > c.width-2 && got != "" {
					t.Errorf("%s of %d bytes: %q of %q is left", name, n, got, line)
				}
			}
		}
	}
}

// In a hex dump, a value can start anywhere in a line, and appears again in the text column.
func TestMaskFindsAValueInDumps(t *testing.T) {
	m := NewMasker([]string{"correct horse battery"})
	for in, want := range map[string]string{
		"00000000: 5057 3d63 6f72 7265 6374 2068 6f72 7365  PW=correct horse\n00000010: 2062 6174 7465 7279 0a                    battery.": "00000000: 5057 3d***  ***\n00000010: *** 0a  ***",
		"00000000  50 57 3d 63 6f 72 72 65  63 74 20 68 6f 72 73 65  |PW=correct horse|":                                                    "00000000  50 57 3d ***  |***",
		"0000000 50 57 3d 63 6f 72 72 65 63 74 20 68 6f 72 73 65":                                                                           "0000000 50 57 3d ***",
		"50573D636F727265637420686F727365":       "50573D***",
		"63 6F 72 72 65 63 74 20 68 6F 72 73 65": "***",
		"0000000 5750 633d 726f 6572 7463 6820":  "0000000 5750 633d ***",
		"63:6f:72 took 72 65 ms  more":           "63:6f:72 took 72 65 ms  more",
	} {
		if got := m.Mask(in); got != want {
			t.Errorf("%q gives %q, want %q", in, got, want)
		}
	}
}

// masked is a slow reference implementation of Mask: it hides every byte of every occurrence.
func masked(needles map[string]bool, text string) string {
	hide := make([]bool, len(text))
	for needle := range needles {
		for i := 0; i+len(needle) <= len(text); i++ {
			if text[i:i+len(needle)] == needle {
				for j := i; j < i+len(needle); j++ {
					hide[j] = true
				}
			}
		}
	}
	var out strings.Builder
	for i := range len(text) {
		switch {
		case !hide[i]:
			out.WriteByte(text[i])
		case i == 0 || !hide[i-1]:
			out.WriteString(Hidden)
		}
	}
	return out.String()
}

func FuzzMasker(f *testing.F) {
	f.Add("hunter2", "hunter", "a hunter2hunter\nhun")
	f.Add("aaaa", "aaab", "aaaaaabaaa")
	f.Add("a\nbcde", "\xff\xff\xff\xff", "a\nbcde\xff\xff\xff\xff")
	f.Add("abcabcab", "cabc", "abcabcabcabcab")
	f.Fuzz(func(t *testing.T, a, b, text string) {
		needles := map[string]bool{}
		addNeedles(needles, a)
		addNeedles(needles, b)
		m := NewMasker([]string{a, b})
		var dump dumpScan
		for i := range len(text) {
			if m.find != nil && dump.step(m.dumps, text, i) <= i {
				return // encoded values have their own test
			}
		}
		if got, want := m.Mask(text), masked(needles, text); got != want {
			t.Fatalf("Mask(%q) = %q, want %q", text, got, want)
		}
	})
}

func BenchmarkMask(b *testing.B) {
	var values []string
	for i := range 100 {
		values = append(values, fmt.Sprintf("secret-value-%d-of-some-length", i))
	}
	m := NewMasker(values)
	digest := sha256.Sum256([]byte("layer"))
	for name, line := range map[string]string{
		"words":   strings.Repeat("a line of a build log with secure words ", 5),
		"digests": strings.Repeat("sha256:"+hex.EncodeToString(digest[:])+" ", 3),
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(line)))
			for b.Loop() {
				if m.Mask(line) != line {
					b.Fatal("masked")
				}
			}
		})
	}
}

func BenchmarkNewMasker(b *testing.B) {
	value := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("0123456789abcdef"), 2048))
	for b.Loop() {
		NewMasker([]string{value})
	}
}

func TestMaskFindsEscapedAndTruncatedValues(t *testing.T) {
	for _, c := range []struct{ value, text, want string }{
		{"wJal/K7MD/bPx", `"wJal\/K7MD\/bPx"`, `"***"`},
		{"pä/ss😀", `p\u00e4/ss\ud83d\ude00 p\u00e4\/ss\ud83d\ude00`, "*** ***"},
		{`a&b'c"d`, "a&amp;b&#039;c&quot;d a&amp;b&#39;c&#34;d", "*** ***"},
		{"abcd\tefgh  ijkl", "is abcd efgh ijkl.", "is ***."},
		{"abcd efgh ijkl mnop", "is abcd efgh …", "is ***"},
		{"abcd efgh,ijkl mnop", "…ijkl mnop is", "*** is"},
		{"abcd efgh ijkl mnop", "abcd is ijkl", "abcd is ijkl"},
	} {
		if got := NewMasker([]string{c.value}).Mask(c.text); got != c.want {
			t.Errorf("%q in %q gives %q, want %q", c.value, c.text, got, c.want)
		}
	}
}
