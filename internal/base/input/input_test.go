package input

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"0": 0, "1m30s": 90 * time.Second, " 500ms\r\n": 500 * time.Millisecond, "365d": 365 * day, "1.5d": 36 * time.Hour,
		"1d12h": 36 * time.Hour, "1h 30m": 90 * time.Minute, "2w": 14 * day, "1y": 365 * day, "30S": 30 * time.Second, "5 min": 5 * time.Minute, "7\u00a0Days": 7 * day,
		"010d": 10 * day, ".5d": 12 * time.Hour, "1.d": day, "-5m": -5 * time.Minute, "106751d": 106751 * day} {
		if got, err := Duration(text); got != want || err != nil {
			t.Errorf("%q = %s, %v; want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{"30": "no unit", "1M": "months", "106752d": "too long", "": "not a duration", "d": "not a duration", "1h30": "not a duration",
		"1,5h": "not a duration", "-1d": "not a duration", "1 month": "not a duration", "1:30": "not a duration"} {
		if _, err := Duration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "1048576": 1 << 20, "512m": 512 << 20, "512M": 512 << 20, "512Mi": 512 << 20, "512 mib\n": 512 << 20,
		"1.5g": 3 << 29, "2GB": 2e9, "2gb": 2e9, "64k": 64 << 10, "10B": 10, "010": 10, "1TiB": 1 << 40} {
		if got, err := Size(text); got != want || err != nil {
			t.Errorf("%q = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "m", "1.5", "1,5g", "1,024", "-1", "1g512m", "5x", "0x10", "1e3", "9999999999g"} {
		if got, err := Size(text); err == nil {
			t.Errorf("%q = %d, want an error", text, got)
		}
	}
}

func TestBool(t *testing.T) {
	for want, all := range map[bool][]string{true: {"true", "True", "YES", "on", "1", " t\n"}, false: {"false", "FALSE", "No", "off", "0"}} {
		for _, text := range all {
			if got, err := Bool(text); got != want || err != nil {
				t.Errorf("%q = %t, %v", text, got, err)
			}
		}
	}
	for _, text := range []string{"", "2", "maybe"} {
		if _, err := Bool(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestNormalize(t *testing.T) {
	for _, tt := range []struct {
		normalize func(string) string
		cases     map[string]string
	}{
		{Trim, map[string]string{"\ufeff token\u200b\r\n": "token", "a b": "a b"}},
		{Domain, map[string]string{"WWW.Example.org.": "www.example.org", "Bücher.example.org": "xn--bcher-kva.example.org", "bu\u0308cher.example": "xn--bcher-kva.example",
			"straße.example": "xn--strae-oqa.example", "*.Bücher.example": "*.xn--bcher-kva.example", " https://Example.org/\n": "example.org", "R3---SN.example": "r3---sn.example",
			"Registry.example:5000": "registry.example:5000", "https://example.org/shop": "https://example.org/shop", "a b.example": "a b.example"}},
		{Path, map[string]string{"./dist": "dist", "dist/": "dist", `.\web\dist`: "web/dist", "./": ".", "": "", "../dist": "../dist", "/data/": "/data"}},
		{URLPath, map[string]string{"404.html": "/404.html", "./404.html": "/404.html", "/up/": "/up/", "": "", "http://localhost/up": "http://localhost/up"}},
	} {
		for text, want := range tt.cases {
			if got := tt.normalize(text); got != want {
				t.Errorf("%q = %q, want %q", text, got, want)
			}
		}
	}
	if got := List(" a,b ,\tc\r\nd,"); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("list = %q", got)
	}
}

// Every parser returns an error with a hint, or a value that parses to itself when it is formatted. Surrounding
// whitespace never matters.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"1h 30m", "1.5d", "512m", "True", "https://Bücher.example./", `.\dist\`, "٣d", "99999999999999999999.9y", "a, b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		roundTrip(t, text, Duration, time.Duration.String)
		roundTrip(t, text, Size, func(n int64) string { return strconv.FormatInt(n, 10) })
		roundTrip(t, text, Bool, strconv.FormatBool)
		roundTrip(t, text, Int, strconv.Itoa)
		if want, err := time.ParseDuration(text); err == nil {
			if got, _ := Duration(text); got != want {
				t.Errorf("%q = %s, but Go parses it as %s", text, got, want)
			}
		}
		for _, normalize := range []func(string) string{Domain, Path, URLPath, Keyword} {
			if got := normalize(text); normalize(" "+text+"\r\n") != got {
				t.Errorf("whitespace changes the result for %q", text)
			}
		}
		if once := Domain(text); Domain(once) != once {
			t.Errorf("domain %q = %q, then %q", text, once, Domain(once))
		}
		if all := List(text); !slices.Equal(List(strings.Join(all, ",")), all) || slices.Contains(all, "") {
			t.Errorf("list %q = %q", text, all)
		}
	})
}

func roundTrip[T comparable](t *testing.T, text string, parse func(string) (T, error), format func(T) string) {
	t.Helper()
	got, err := parse(text)
	if padded, paddedErr := parse("\ufeff " + text + "\r\n"); padded != got || (paddedErr == nil) != (err == nil) {
		t.Errorf("whitespace changes the result for %q", text)
	}
	if err != nil {
		if e := errs.From(err); e.Code != errs.Invalid || e.Hint == "" {
			t.Errorf("%q: %+v", text, e)
		}
	} else if again, err := parse(format(got)); again != got || err != nil {
		t.Errorf("%q = %v, then %v, %v", text, got, again, err)
	}
}
