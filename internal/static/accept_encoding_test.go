package static

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestAccepts(t *testing.T) {
	for _, c := range []struct {
		header string // header lines
		want   accepted
	}{
		{"", accepted{}},
		{"gzip, deflate, br, zstd", accepted{1000, 1000, 1000}},
		{"gzip;q=0.5, br;q=0.25", accepted{250, 0, 500}},
		{"GZIP ; Q=0.5", accepted{0, 0, 500}},
		{"x-gzip", accepted{0, 0, 1000}},
		{"br\ngzip", accepted{1000, 0, 1000}},
		{"gzip;q=0", accepted{}},
		{"gzip;q=0.000, *", accepted{1000, 1000, 0}},
		{"*;q=0.1", accepted{100, 100, 100}},
		{"*;q=0, gzip", accepted{0, 0, 1000}},
		{"identity, gzip;q=0.9", accepted{}},
		{"identity;q=0.5, gzip;q=0.5, br;q=0.4", accepted{0, 0, 500}},
		{"identity;q=0, gzip;q=0.001", accepted{0, 0, 1}},
		{"gzip;q=1.001, br;q=2, zstd;q=-1", accepted{}},
		{"gzip;q=0.1234, br;q=.5, zstd;q=", accepted{}},
		{"gzip;level=9;q=0.7", accepted{0, 0, 700}},
		{",, ;q=1, gzip,", accepted{0, 0, 1000}},
		{"gzipped, brr", accepted{}},
	} {
		if got := accepts(strings.Split(c.header, "\n")); got != c.want {
			t.Errorf("%q: %v, want %v", c.header, got, c.want)
		}
	}
}

// The listed encodings are recognized however the client formats them.
func TestAcceptsWhatIsListed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		space := rapid.SampledFrom([]string{"", " ", "\t", "  "})
		var want accepted
		var members []string
		for _, c := range rapid.Permutation([]coding{brotli, zstandard, gzipped}).Draw(t, "order") {
			if !rapid.Bool().Draw(t, "listed") {
				continue
			}
			want[c] = rapid.IntRange(0, 1000).Draw(t, "weight")
			name := codingNames[c]
			if rapid.Bool().Draw(t, "capitals") {
				name = strings.ToUpper(name)
			}
			weight := fmt.Sprintf("%d.%03d", want[c]/1000, want[c]%1000)
			if rapid.Bool().Draw(t, "short") {
				weight = strings.TrimSuffix(strings.TrimRight(weight, "0"), ".")
			}
			if weight == "" {
				weight = "0"
			}
			members = append(members, space.Draw(t, "a")+name+space.Draw(t, "b")+";"+space.Draw(t, "c")+"q="+weight+space.Draw(t, "d"))
		}
		if got := accepts([]string{strings.Join(members, ",")}); got != want {
			t.Fatalf("%q: %v, want %v", members, got, want)
		}
	})
}

func FuzzAccepts(f *testing.F) {
	for _, seed := range []string{"gzip, br;q=0.5", "*;q=0", ";;==,,", "identity;q=1.0000", "gzip;q=0.5;q=0"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, header string) {
		for c, weight := range accepts([]string{header}) {
			if weight < 0 || weight > 1000 {
				t.Fatalf("%q: %s has the weight %d", header, codingNames[c], weight)
			}
			if weight > 0 && !strings.Contains(header, "*") && !strings.Contains(strings.ToLower(header), codingNames[c]) {
				t.Fatalf("%q: %s was not asked for", header, codingNames[c])
			}
		}
	})
}
